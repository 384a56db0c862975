"""Weave's bridges, and the host's own addresses on the bridge `weave`. Detects Weave Net's devices."""

from __future__ import annotations

import socket
from collections.abc import Collection, Iterable
from contextlib import suppress

from weave_cli.base.constants import BRIDGE
from weave_cli.base.error_codes import Code
from weave_cli.base.errors import START_HINT, HostError
from weave_cli.host.devices.arp import announce
from weave_cli.host.devices.port_mtus import MTU_ALIAS
from weave_cli.host.netlink.links import (
    Link,
    add_address,
    create_link,
    find_link,
    get_link,
    kernel_errors,
    list_addresses,
    remove_address,
    set_link,
)
from weave_cli.host.system.own_addresses import list_ipv6_addresses
from weave_cli.net.addresses import Cidr, list_unused
from weave_cli.net.ipv6 import find_ipv4, list_derived_addresses
from weave_cli.net.networks import AUTOMATIC, Network

#: Weave Net's datapath, and the veth pairs that connected it to the bridge.
_GO_DATAPATH = "datapath"
_GO_PREFIX = "vethwe-"


_RESET_HINT = (
    "It conflicts with this weave. Removing it disconnects its containers."
    " To go ahead, run that installation's `weave reset`, then launch again."
)


def ensure_bridge(mac: str, mtu: int, network: Network = AUTOMATIC, *, device_mtu: int | None = None) -> Link:
    """Create the bridge if necessary, with this MAC address and MTU, and bring it up.

    `device_mtu` is for the bridge itself, if it needs more than new containers get; see `read_network_mtu`.
    The alias of an isolated network's bridge holds its key, so that a restarted router recognizes it. Raises
    HostError if another device or network has the bridge's name, or if Weave Net's devices exist.
    """
    name = network.bridge
    key = network.key
    existing = find_link(name)
    if key and existing is not None and existing.alias not in ("", key):
        raise HostError(
            f"network {key} would have the same VNI {network.vni:06x} as network {existing.alias}",
            hint="Remove and recreate one of them; its new ID gives it a different VNI.",
        )
    if existing is not None and existing.kind != "bridge":
        raise _conflict(f"{name} exists but is not a bridge ({existing.kind or 'physical'})")
    for _, other in socket.if_nameindex():
        if other == _GO_DATAPATH or other.startswith(_GO_PREFIX):
            raise _conflict(f"{other} belongs to another weave router")
    if existing is None:
        # Set the MAC address and MTU at creation, because a container that starts now takes its MTU from the
        # bridge. The kernel keeps a bridge's MTU only if it is changed afterwards; otherwise it follows the
        # ports, and is 1500 without any. So start one byte lower, which is harmless.
        with kernel_errors(f"create the bridge {name}"):
            create_link(name, "bridge", address=mac, mtu=mtu - 1)
    link = get_link(name)
    alias = f"{MTU_ALIAS}{mtu}" if network.is_automatic else key or None
    set_link(link, f"set up the bridge {name}", mac=mac, mtu=device_mtu or mtu, alias=alias, up=True)
    return get_link(name)


def _conflict(description: str) -> HostError:
    return HostError(f"network device {description}", hint=_RESET_HINT, code=Code.BRIDGE_FOREIGN)


def remove_other_ipv6(exposed: Collection[Cidr]) -> None:
    """Remove the bridge's IPv6 addresses from the kernel or weave, except `exposed`. Keep the operator's."""
    for address in list_ipv6_addresses():
        is_ours = address.is_link_local or find_ipv4(address.cidr.address) is not None
        if address.device == BRIDGE and is_ours and address.cidr not in exposed:
            with suppress(HostError):  # already removed
                remove_address(get_link(BRIDGE), address.cidr)


def get_bridge(name: str) -> Link:
    """Return the bridge. Raises BridgeNotFoundError if it does not exist."""
    bridge = read_bridge(name)
    if bridge is None:
        raise bridge_not_found(name)
    return bridge


class BridgeNotFoundError(HostError):
    code = Code.BRIDGE_MISSING


def bridge_not_found(name: str) -> BridgeNotFoundError:
    """Return the error for a missing bridge."""
    return BridgeNotFoundError(f"{name} bridge not present. Did you launch weave?", hint=START_HINT)


def read_bridge(name: str = BRIDGE) -> Link | None:
    """Return the bridge, or None if it does not exist."""
    bridge = find_link(name)
    return bridge if bridge is not None and bridge.kind == "bridge" else None


def read_exposed() -> tuple[Cidr, ...] | None:
    """Return the IPv4 addresses on the bridge `weave`; None if it does not exist."""
    link = find_link(BRIDGE)
    return None if link is None else tuple(list_addresses(link))


def ensure_exposed(cidrs: Iterable[Cidr]) -> tuple[int, ...]:
    """Add missing addresses to the bridge, and return them."""
    return tuple(cidr.address for cidr in cidrs if add_address(get_link(BRIDGE), cidr))


def announce_exposed(addresses: Iterable[int]) -> None:
    """Announce newly exposed addresses. Not for restored ones, which other hosts may have as well."""
    announce(BRIDGE, get_link(BRIDGE).mac, addresses)


def remove_exposed(cidr: Cidr) -> bool:
    """Remove an IPv4 address and its derived IPv6 addresses. Returns False if the bridge does not have it."""
    link = find_link(BRIDGE)
    if link is None:
        return False
    cidrs6 = (address.cidr for address in list_ipv6_addresses() if address.device == BRIDGE)
    unused = list_unused([cidr], set(list_addresses(link)) - {cidr})
    for derived in list_derived_addresses(cidrs6, unused):
        remove_address(link, derived)
    return remove_address(link, cidr)
