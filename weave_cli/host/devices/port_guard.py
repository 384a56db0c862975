"""Keep frames from entering the host through a bridge port, and isolate ports of docker_gwbridge.

A bridge delivers frames for link-local MAC addresses (01:80:c2:00:00:0x) to the IP stack of the ingress port,
which bypasses the bridge's firewall rules and sysctls. With `group_fwd_mask` set on the port, it treats them
as ordinary multicast. The mask also marks a port as guarded. See docs/design/data-path.md.
"""

from __future__ import annotations

import errno
import logging
import struct
from collections.abc import Mapping
from functools import cache
from typing import Final

from weave_cli.base.names import DOCKER_BRIDGE, DOCKER_GATEWAY_BRIDGE
from weave_cli.host.devices.port_filter import add_filter
from weave_cli.host.netlink.links import IFLA_LINKINFO, Link, encode_link, kernel_errors, list_links
from weave_cli.host.netlink.netlink_socket import (
    NESTED,
    NEWLINK,
    encode_attributes,
    read_attributes,
    read_number,
    request,
)

log = logging.getLogger(__name__)

#: The Docker bridges on which containers of our networks have their other interface.
DOCKER_BRIDGES: Final = (DOCKER_BRIDGE, DOCKER_GATEWAY_BRIDGE)

# From linux/if_link.h.
_IFLA_INFO_SLAVE_DATA: Final = 5
HAIRPIN, _GROUP_FWD_MASK, ISOLATED = 4, 31, 33
#: Everything except pause frames, which a bridge always drops.
_FORWARD_ALL: Final = struct.pack("=H", 0xFFFD)


def guard_port(port: Link) -> None:
    """Guard a port of one of our bridges, unless it already is. Raises HostError."""
    if is_guarded(port):
        return
    # Virtual machines and physical interfaces keep their own tc configuration and router advertisements.
    # Our VXLAN devices drop link-local frames without a filter: see vxlan.py.
    if port.kind == "veth" or (port.kind == "tun" and not port.is_guest):
        try:
            add_filter(port.index, drops_advertisements=port.kind == "veth")
        except OSError as error:
            if error.errno != errno.ENODEV:
                _warn_once(error.strerror)
    guard_foreign_port(port)


def guard_foreign_port(port: Link) -> None:
    """For a port of another bridge, only keep link-local frames out of its IP stack. Raises HostError."""
    if not is_guarded(port):
        _set_options(port, {_GROUP_FWD_MASK: _FORWARD_ALL})


def release_docker_ports() -> None:
    """Undo our changes to the ports of Docker's bridges. Raises HostError."""
    links = list_links()
    bridges = {link.index for link in links if link.name in DOCKER_BRIDGES}
    for port in links:
        if port.master in bridges and port.kind == "veth" and is_guarded(port):
            _set_options(port, {_GROUP_FWD_MASK: bytes(2), ISOLATED: bytes(1)})


def is_guarded(port: Link) -> bool:
    return read_attributes(port.port_options).get(_GROUP_FWD_MASK) == _FORWARD_ALL


def has_flag(port: Link, flag: int) -> bool:
    """`flag` is HAIRPIN or ISOLATED."""
    return bool(read_number(read_attributes(port.port_options).get(flag)))


def set_flag(port: Link, flag: int, value: bool) -> None:
    """`flag` is HAIRPIN or ISOLATED. Raises HostError."""
    _set_options(port, {flag: bytes((value,))})


def _set_options(port: Link, options: Mapping[int, bytes]) -> None:
    """Set bridge port options. Ignores a port that has been removed or has left its bridge."""
    info = encode_attributes({_IFLA_INFO_SLAVE_DATA | NESTED: encode_attributes(options)})
    with kernel_errors(
        f"configure the bridge port {port.name}", {errno.ENODEV: None, errno.EOPNOTSUPP: None}
    ):
        request(NEWLINK, encode_link({IFLA_LINKINFO | NESTED: info}, index=port.index))


@cache
def _warn_once(reason: str | None) -> None:
    log.warning(
        "cannot add a tc filter to bridge ports (%s): containers on Docker networks of weave accept router"
        " advertisements. Load the kernel modules sch_ingress and cls_bpf, then restart the containers.",
        reason,
    )
