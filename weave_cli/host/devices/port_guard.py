"""Keep frames from entering the host through a bridge port, and isolate ports of docker_gwbridge.

A bridge delivers frames for link-local MAC addresses (01:80:c2:00:00:0x) to the IP stack of the ingress port,
which bypasses the bridge's firewall rules and sysctls. With `group_fwd_mask` set on the port, it treats them
as ordinary multicast. The mask also marks a port as guarded. It needs no kernel module, and survives a reload
of the firewall. Firewall rules would miss ARP, and LLDP frames pass none of the hooks of ebtables.

Other hosts may lack this guard, so a `tc` filter drops link-local frames as they leave the bridge. VXLAN
devices use forwarding entries instead, because a filter would add 2 % to every round trip. On veth ports, the
filter also drops router advertisements: `accept_ra` is reset when Docker moves the interface.

Our containers' ports on docker_gwbridge get the flag `isolated`. Docker separates them only with iptables,
which sees no VLAN-tagged frames, and on Docker 20.10 no IPv6.
"""

from __future__ import annotations

import errno
import logging
from collections.abc import Mapping
from functools import cache
from typing import Final

from weave_cli.base.constants import DOCKER_BRIDGE, DOCKER_GATEWAY_BRIDGE
from weave_cli.host.devices.bindings import parse_alias
from weave_cli.host.devices.gateway_filters import bind_port, release_port
from weave_cli.host.devices.port_filter import add_filter
from weave_cli.host.netlink.endpoint_requests import PortOption, set_port
from weave_cli.host.netlink.links import Link, kernel_errors, list_links

log = logging.getLogger(__name__)

#: The Docker bridges on which containers of our networks have their other interface.
DOCKER_BRIDGES: Final = (DOCKER_BRIDGE, DOCKER_GATEWAY_BRIDGE)

HAIRPIN = PortOption.MODE
ISOLATED = PortOption.ISOLATED
#: Everything except pause frames, which a bridge always drops.
FORWARD_ALL: Final = 0xFFFD


def guard_port(port: Link) -> None:
    """Guard a port of one of our bridges, unless it already is. Raises HostError."""
    if is_guarded(port):
        return
    # Virtual machines and physical interfaces keep their own tc configuration and router advertisements.
    # Our VXLAN devices drop link-local frames without a filter: see vxlan.py.
    # A port with bindings got the filter when it was created, and the operator may have removed it since.
    mac, _ = parse_alias(port.alias)
    if (port.kind == "veth" and not mac) or (port.kind == "tun" and not port.is_guest):
        try:
            add_filter(port.index, drops_advertisements=port.kind == "veth")
        except OSError as error:
            if error.errno != errno.ENODEV:
                _warn_once(error.strerror)
    guard_foreign_port(port)


def guard_gateway_port(port: Link) -> bool:
    """Bind a port of docker_gwbridge to its container's addresses, unless it already is. Raises HostError.

    Returns whether its new filters may be incomplete.
    """
    try:
        return bind_port(port)
    except OSError as error:
        if error.errno != errno.ENODEV:
            _warn_once(error.strerror)
        return False


def guard_foreign_port(port: Link) -> None:
    """For a port of another bridge, only keep link-local frames out of its IP stack. Raises HostError."""
    if not is_guarded(port):
        set_flags(port, {PortOption.GROUP_FWD_MASK: FORWARD_ALL})


def release_docker_ports() -> None:
    """Undo our changes to the ports of Docker's bridges. Raises HostError."""
    links = list_links()
    bridges = {link.index for link in links if link.name in DOCKER_BRIDGES}
    for port in links:
        if port.master in bridges and port.kind == "veth" and is_guarded(port):
            set_flags(port, {PortOption.GROUP_FWD_MASK: 0, ISOLATED: 0})
            with kernel_errors(f"remove the tc filters of {port.name}", {errno.ENODEV: None}):
                release_port(port)


def is_guarded(port: Link) -> bool:
    return port.get_port_option(PortOption.GROUP_FWD_MASK) == FORWARD_ALL


def has_flag(port: Link, flag: PortOption) -> bool:
    """Whether a bridge port has the flag HAIRPIN or ISOLATED."""
    return bool(port.get_port_option(flag))


def set_flags(port: Link, options: Mapping[PortOption, int]) -> None:
    """Set bridge port options. Ignores a port that has been removed or has left its bridge."""
    with kernel_errors(
        f"configure the bridge port {port.name}", {errno.ENODEV: None, errno.EOPNOTSUPP: None}
    ):
        set_port(port.index, options)


@cache
def _warn_once(reason: str | None) -> None:
    log.warning(
        "cannot add a tc filter to bridge ports (%s): containers on Docker networks of weave accept router"
        " advertisements, and can use each other's addresses on docker_gwbridge."
        " Load the kernel modules sch_ingress and cls_bpf, then restart the containers.",
        reason,
    )
