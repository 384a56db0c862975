"""The veth pair that gives this host an address on an isolated network.

With the address on the bridge itself, the host would have to track all connections between containers.
"""

from __future__ import annotations

import errno
import socket
from collections.abc import Collection
from dataclasses import dataclass
from typing import TYPE_CHECKING, Final

from weave_cli.base.error_codes import Code
from weave_cli.base.errors import HostError
from weave_cli.host.devices.arp import announce
from weave_cli.host.devices.bridge import get_bridge
from weave_cli.host.devices.exposure_filters import DROP_ALL, OWN_HOP_LIMIT, TO_NETWORK, make_host_filter
from weave_cli.host.devices.port_guard import guard_port
from weave_cli.host.devices.port_mtus import read_network_mtu
from weave_cli.host.devices.tc_bpf import EGRESS, INGRESS, PRIORITY, Filters, Slot, attach_filters
from weave_cli.host.firewall.conntrack import remove_unmasqueraded
from weave_cli.host.netlink.iproute import call_iproute
from weave_cli.host.netlink.links import (
    Link,
    add_address,
    create_link,
    find_link,
    get_link,
    kernel_errors,
    list_addresses,
    remove_link,
    set_link,
)
from weave_cli.host.system.sysctls import ensure_exposure_sysctls, set_sysctls
from weave_cli.net.addresses import Cidr, Cidr6, format_address
from weave_cli.net.ipv6 import derive_address6, list_derived_addresses
from weave_cli.net.networks import EXPOSURE_PREFIX, Network

if TYPE_CHECKING:
    from pyroute2 import IPRoute

_LINK_LOCAL: Final = Cidr6(0xFE80 << 112, 64)

TO_HOST: Final = Slot(INGRESS, PRIORITY)
FROM_HOST: Final = Slot(EGRESS, PRIORITY)
#: An exposed host can respond, so frames to the bridge's own MAC address would bypass the other filters.
EXPOSED_BRIDGE_FILTERS: Final[Filters] = {TO_HOST: DROP_ALL}


@dataclass(frozen=True, slots=True, kw_only=True)
class ExposureLink:
    """The desired state of the host's interface on a network."""

    network: Network
    mac: str
    cidr: Cidr
    cidr6: Cidr | None
    is_internal: bool
    max_mtu: int | None

    @property
    def cidrs(self) -> tuple[Cidr, ...]:
        return (self.cidr, self.cidr6) if self.cidr6 else (self.cidr,)

    @property
    def filters(self) -> Filters:
        to_host = make_host_filter(self.cidr, self.cidr6, is_internal=self.is_internal)
        return {TO_HOST: to_host, FROM_HOST: TO_NETWORK}


def ensure_exposure_link(wanted: ExposureLink) -> None:
    """Create or repair the pair. It comes up only after its filters are in place. Raises HostError."""
    name = wanted.network.exposure
    port_name = wanted.network.exposure_port
    bridge = get_bridge(wanted.network.bridge)
    if (old := find_link(name)) and _is_outdated(old, wanted):
        remove_link(name)
    if find_link(name) is None:
        with kernel_errors(f"create the veth pair {name}"):
            create_link(name, "veth", address=wanted.mac, peer=port_name)
    link = get_link(name)
    _attach_filters(wanted, link, bridge)
    if refused := ensure_exposure_sysctls(wanted.network, OWN_HOP_LIMIT, ipv6=wanted.cidr6 is not None):
        raise HostError(f"cannot set sysctl {refused[0]}", code=Code.KERNEL)
    mtu = min(read_network_mtu(bridge.mtu), wanted.max_mtu or bridge.mtu)
    # Running containers may keep a former MTU. So the pair keeps it too, and only routes limit the host.
    link_mtu = max(mtu, old.mtu if old else 0)
    set_link(
        get_link(port_name),
        f"set up {port_name}",
        mtu=max(bridge.mtu, link_mtu),
        master=bridge.index,
        up=True,
    )
    guard_port(get_link(port_name))
    set_link(link, f"set up {name}", mac=wanted.mac, mtu=link_mtu, up=True)
    if wanted.cidr6:
        set_sysctls({f"ipv6/conf/{name}/mtu": str(mtu)})
    added = [cidr.address for cidr in wanted.cidrs if add_address(link, cidr)]
    if wanted.cidr6:  # the source of neighbour probes
        add_address(link, derive_address6(_LINK_LOCAL, wanted.cidr.address))
    with kernel_errors(f"add the route to {wanted.cidr.subnet}"):
        call_iproute(lambda netlink: _replace_route(netlink, link, wanted.cidr, mtu))
        if added:
            announce(name, wanted.mac, added)
    if added:
        for cidr in wanted.cidrs:
            remove_unmasqueraded(cidr)


def _is_outdated(link: Link, wanted: ExposureLink) -> bool:
    """Ignore further addresses from other programs, which would add them to a new device as well."""
    present = set(list_addresses(link, with_ipv6=True))
    further6 = (cidr for cidr in present.difference(wanted.cidrs) if isinstance(cidr, Cidr6))
    return not present.issuperset(wanted.cidrs) or bool(list_derived_addresses(further6, [wanted.cidr]))


def remove_exposure_links(*, keep: Collection[str]) -> None:
    """Remove the host's interfaces on isolated networks, except those named. Raises HostError."""
    for _, name in socket.if_nameindex():
        if name.startswith(EXPOSURE_PREFIX) and name not in keep:
            remove_link(name)


def _attach_filters(wanted: ExposureLink, link: Link, bridge: Link) -> None:
    unsupported = HostError(
        "cannot keep the network isolated: this kernel has no tc filters",
        hint="Load the kernel modules sch_ingress and cls_bpf, or use 'weave forward'.",
        code=Code.KERNEL,
    )
    overrides = dict.fromkeys((errno.ENOENT, errno.EOPNOTSUPP), unsupported)
    with kernel_errors(f"add tc filters to {link.name}", overrides):
        attach_filters(bridge.index, EXPOSED_BRIDGE_FILTERS, replaces=True)
        attach_filters(link.index, wanted.filters, replaces=True)


def _replace_route(netlink: IPRoute, link: Link, cidr: Cidr, mtu: int) -> None:
    """Replace the kernel's route to the subnet: unlike IPv6, IPv4 has no such settings for an interface."""
    netlink.route(
        "replace",
        dst=str(cidr.subnet),
        oif=link.index,
        scope="link",
        proto="kernel",
        prefsrc=format_address(cidr.address),
        metrics={"hoplimit": OWN_HOP_LIMIT, "mtu": mtu},
    )
