"""A cheap look at the host's network, to tell whether `ensure_network` may have something to repair.

It shows what the kernel announces to nobody who listens to the firewall's changes.
"""

from __future__ import annotations

import os
import socket
from contextlib import suppress
from pathlib import Path
from typing import Final

from weave_cli.host.iptables import has_br_netfilter
from weave_cli.host.netlink_socket import list_objects
from weave_cli.names import BRIDGE, TAP_DEVICE, TUNNEL_DEVICE, VXLAN_DEVICE

_DEVICES: Final = Path("/sys/class/net")
_TABLES: Final = Path("/proc/thread-self/net")
#: RTM_GETRULE; its body is struct fib_rule_hdr.
_GETRULE: Final = 34
_ATTRIBUTES: Final = ("flags", "mtu", "address")


def take_snapshot() -> tuple[object, ...]:
    """Differs from an earlier one if devices, their settings, addresses or routes have changed."""
    ours = (_DEVICES / name for name in (BRIDGE, VXLAN_DEVICE, TAP_DEVICE, TUNNEL_DEVICE))
    return (
        socket.if_nameindex(),
        [(_find_bridge(device), *(_read(device / name) for name in _ATTRIBUTES)) for device in ours],
        routes := _read(_TABLES / "route"),
        [_read(_DEVICES / device / "mtu") for device in _default_devices(routes)],
        _read(_TABLES / "if_inet6"),
        _read_routing_rules(),
        has_br_netfilter(),
    )


def _default_devices(routes: str) -> list[str]:
    """Devices that lead to other hosts; the second column is the destination in hexadecimal."""
    rows = (line.split() for line in routes.splitlines()[1:])
    return [row[0] for row in rows if len(row) > 1 and row[1] == "00000000"]


def _find_bridge(device: Path) -> str:
    with suppress(OSError):
        return os.readlink(device / "master")
    return ""


def _read_routing_rules() -> list[bytes]:
    """As the kernel encodes them; those of a VPN may take frames away from our tunnel."""
    with suppress(OSError):
        return list_objects(_GETRULE, bytes((socket.AF_INET, *bytes(11))))
    return []


def _read(path: Path) -> str:
    with suppress(OSError):
        return path.read_text()
    return ""
