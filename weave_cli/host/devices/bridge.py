"""Our bridges, and this host's own addresses on `weave`. Recognizes devices of a Weave Net router."""

from __future__ import annotations

import socket
from collections.abc import Collection, Iterable
from contextlib import suppress

from weave_cli.base.error_codes import Code
from weave_cli.base.errors import HostError
from weave_cli.base.names import BRIDGE
from weave_cli.host.devices.arp import announce
from weave_cli.host.firewall.iptables import find_backend, list_rules
from weave_cli.host.firewall.rules import NAT, Exposure, is_masqueraded
from weave_cli.host.netlink.messages import (
    Link,
    add_address,
    changing,
    find_link,
    get_link,
    list_addresses,
    remove_address,
    set_link,
)
from weave_cli.host.system.own_addresses import list_ipv6_addresses
from weave_cli.net.addresses import Cidr
from weave_cli.net.ipv6 import find_ipv4, list_derived
from weave_cli.net.networks import AUTOMATIC, Network

#: Weave Net's datapath, and the veth pairs that connected it to the bridge.
_GO_DATAPATH = "datapath"
_GO_PREFIX = "vethwe-"

_RESET_HINT = (
    "Another system's network is in the way: take it down with its own `weave reset`, then launch again."
)


def ensure_bridge(mac: str, mtu: int, network: Network = AUTOMATIC) -> Link:
    """Create the bridge if necessary, with this MAC address and MTU, and bring it up.

    The alias of an isolated network's bridge holds its key, so that a restarted router recognizes it. Raises
    HostError if another device or network has its name, or if devices of Weave Net exist.
    """
    name, key = network.bridge, network.key
    present = find_link(name)
    if key and present is not None and present.alias not in ("", key):
        raise HostError(
            f"network {key} would have the same number {network.vni:06x} as network {present.alias}",
            hint="Remove one of them and make it again: it gets another id, and so another number.",
        )
    if present is not None and present.kind != "bridge":
        raise _in_the_way(f"{name} is there, but it is no bridge ({present.kind or 'physical'})")
    for _, other in socket.if_nameindex():
        if other == _GO_DATAPATH or other.startswith(_GO_PREFIX):
            raise _in_the_way(f"{other} belongs to another weave router")
    if present is None:
        # With MAC address and MTU at once: a container that starts now takes its MTU from it. The MTU is one
        # byte less than wanted, which harms nobody, so that setting it afterwards is a change: only then does
        # the kernel keep it. Otherwise it follows the ports, and is 1500 without any.
        with changing(f"create the bridge {name}") as netlink:
            netlink.link("add", ifname=name, kind="bridge", address=mac, mtu=mtu - 1)
    link = get_link(name)
    set_link(link, f"set up the bridge {name}", address=mac, mtu=mtu, state="up", ifalias=key or link.alias)
    return get_link(name)


def _in_the_way(what: str) -> HostError:
    return HostError(f"network device {what}", hint=_RESET_HINT, code=Code.BRIDGE_FOREIGN)


def remove_other_ipv6(exposed: Collection[Cidr]) -> None:
    """Remove IPv6 addresses that the kernel or we gave the bridge, but these; an operator's own ones stay."""
    for one in list_ipv6_addresses():
        is_ours = one.is_link_local or find_ipv4(one.cidr.address) is not None
        if one.device == BRIDGE and is_ours and one.cidr not in exposed:
            with suppress(HostError):  # somebody else removed it
                remove_address(get_link(BRIDGE), one.cidr)


def get_bridge(name: str) -> Link:
    """Raises BridgeAbsent if it does not exist."""
    bridge = read_bridge(name)
    if bridge is None:
        raise absence(name)
    return bridge


class BridgeAbsent(HostError):
    code = Code.BRIDGE_MISSING


def absence(name: str) -> BridgeAbsent:
    """The error for a missing bridge."""
    return BridgeAbsent(
        f"{name} bridge not present. Did you launch weave?", hint="Start it with `weave launch`."
    )


def read_bridge(name: str = BRIDGE) -> Link | None:
    """The bridge, or None."""
    bridge = find_link(name)
    return bridge if bridge is not None and bridge.kind == "bridge" else None


def read_exposed() -> tuple[Cidr, ...] | None:
    """Addresses on the bridge; None without a bridge."""
    link = find_link(BRIDGE)
    return None if link is None else tuple(list_addresses(link))


def read_exposures() -> tuple[Exposure, ...]:
    """The same, with their masquerading rules."""
    cidrs = read_exposed()
    if not cidrs:
        return ()
    rules = list_rules(find_backend(), NAT)
    return tuple(Exposure(cidr, is_masqueraded(Exposure(cidr).subnet, rules)) for cidr in cidrs)


def ensure_exposed(cidrs: Iterable[Cidr]) -> None:
    """Add missing addresses to the bridge and announce them."""
    if wanted := tuple(cidrs):
        link = get_link(BRIDGE)
        announce(BRIDGE, link.mac, [cidr.address for cidr in wanted if add_address(link, cidr)])


def remove_exposed(cidr: Cidr) -> bool:
    """Remove an IPv4 address with its IPv6 addresses; returns False if the bridge does not have it."""
    link = find_link(BRIDGE)
    if link is None:
        return False
    for one in list_derived((one.cidr for one in list_ipv6_addresses() if one.device == BRIDGE), (cidr,)):
        remove_address(link, one)
    return remove_address(link, cidr)
