"""Detect outside changes to the host's network, which `ensure_network` may have to repair.

The kernel sends events for routing rules and for nftables, including iptables-nft, but not for
iptables-legacy. A cheap snapshot covers the remaining changes.
"""

from __future__ import annotations

import asyncio
import errno
import os
import socket
from collections.abc import Callable
from contextlib import AbstractContextManager, suppress
from pathlib import Path
from typing import Final

from weave_cli.base.constants import BRIDGE, BRIDGE_VETH_PREFIX, TUNNEL_DEVICE
from weave_cli.base.host_text import read_host_text, read_rows
from weave_cli.host.devices.wireguard import TUNNEL_TABLE
from weave_cli.host.firewall.iptables import filters_bridges, has_br_netfilter
from weave_cli.host.firewall.nftables import (
    DELETE_RULE,
    DOCKER_BRIDGE_CHAIN,
    END_OF_TRANSACTION,
    NETLINK_NETFILTER,
    NEW_RULE,
    NFNLGRP_NFTABLES,
    RULE_CHAIN,
    RULE_EXPRESSIONS,
    RULE_TABLE,
)
from weave_cli.host.firewall.rules import UNORDERED_TABLES
from weave_cli.host.netlink.netlink_socket import (
    MAX_DATAGRAM_SIZE,
    open_events,
    read_attributes,
    read_text,
    split_messages,
)
from weave_cli.host.netlink.routes import list_routing_rules, list_table
from weave_cli.net.networks import AUTOMATIC

_DEVICES: Final = Path("/sys/class/net")
_TABLES: Final = Path("/proc/thread-self/net")
_ATTRIBUTES: Final = ("flags", "mtu", "address")
_RTNLGRP_IPV4_ROUTE: Final = 7
_RTNLGRP_IPV4_RULE: Final = 8
_RTNLGRP_IPV6_ROUTE: Final = 11
_NFGENMSG_SIZE: Final = 4
#: Chain names in the kernel's messages, where a zero byte precedes and follows each name. Docker has
#: per-network rules in one of the last four, depending on its version and `firewall-backend`.
_CHAINS: Final = (
    b"\0FORWARD\0",
    b"\0INPUT\0",
    b"\0WEAVE",
    b"\0DOCKER-ISOLATION-STAGE-1\0",
    b"\0DOCKER-BRIDGE\0",
    b"\0DOCKER-INTERNAL\0",
    f"\0{DOCKER_BRIDGE_CHAIN}".encode(),
)


def open_firewall_events() -> AbstractContextManager[socket.socket]:
    """Open a socket for `wait_for_change`. Raises OSError."""
    return open_events(NFNLGRP_NFTABLES, NETLINK_NETFILTER)


def open_routing_events() -> AbstractContextManager[socket.socket]:
    """Open a socket that receives a message for each change to a routing rule. Raises OSError."""
    return open_events(_RTNLGRP_IPV4_RULE)


def open_route_events(*, ipv6: bool) -> AbstractContextManager[socket.socket]:
    """Open a socket that receives a message for each change to a route of one family. Raises OSError."""
    return open_events(_RTNLGRP_IPV6_ROUTE if ipv6 else _RTNLGRP_IPV4_ROUTE)


async def receive_event(events: socket.socket) -> bytes:
    """Return the next datagram, or an empty one if the socket overflowed and events were lost."""
    try:
        return await asyncio.get_running_loop().sock_recv(events, MAX_DATAGRAM_SIZE)
    except OSError as error:
        if error.errno != errno.ENOBUFS:
            raise
        return b""


def receive_pending(events: socket.socket, limit: int | None = None) -> list[bytes]:
    """Return the datagrams already queued. The last one is empty if events were lost."""
    received: list[bytes] = []
    try:
        while limit is None or len(received) < limit:
            received.append(events.recv(MAX_DATAGRAM_SIZE))
    except BlockingIOError:
        pass
    except OSError as error:
        if error.errno != errno.ENOBUFS:
            raise
        received.append(b"")
    return received


async def wait_for_change(events: socket.socket, on_any: Callable[[], None]) -> None:
    """Return once a relevant chain has changed, or may have. Calls `on_any` for less urgent changes too."""
    while True:
        datagram = await receive_firewall_change(events)
        on_any()
        if not datagram or any(chain in datagram for chain in _CHAINS):
            return


async def receive_firewall_change(events: socket.socket) -> bytes:
    """Like `receive_event`, but skip changes that cannot affect our rules, as at each container's start."""
    while True:
        datagram = await receive_event(events)
        if not datagram or not all(_is_harmless(kind, body) for kind, _, body in split_messages(datagram)):
            return datagram


def _is_harmless(kind: int, body: bytes) -> bool:
    if kind not in (NEW_RULE, DELETE_RULE):
        return kind == END_OF_TRANSACTION
    rule = read_attributes(body[_NFGENMSG_SIZE:])
    if RULE_EXPRESSIONS not in rule or any(chain in body for chain in _CHAINS):
        return False
    return read_text(rule.get(RULE_TABLE)) in UNORDERED_TABLES or read_text(rule.get(RULE_CHAIN)) == "DOCKER"


def take_snapshot() -> tuple[object, ...]:
    """Return a value that changes whenever devices, their settings, addresses or routes change.

    It leaves out the ports of containers, which other tasks follow.
    """
    ours = (_DEVICES / name for name in (BRIDGE, *AUTOMATIC.uplinks, TUNNEL_DEVICE))
    return (
        [(index, name) for index, name in socket.if_nameindex() if not _leads_to_container(name)],
        [(_find_bridge(device), *(_read(device / name) for name in _ATTRIBUTES)) for device in ours],
        routes := _read(_TABLES / "route"),
        [_read(_DEVICES / device / "mtu") for device in _default_devices(routes)],
        _read_ipv6_addresses(),
        _read_routing_rules(),
        _read_tunnel_routes(),
        has_br_netfilter(),
        [filters_bridges(ipv6=ipv6) for ipv6 in (False, True)],
    )


def _leads_to_container(device: str) -> bool:
    return device.startswith("veth") and not device.startswith(BRIDGE_VETH_PREFIX)


def _read_ipv6_addresses() -> list[list[str]]:
    with suppress(OSError):
        return [row for row in read_rows(_TABLES / "if_inet6") if not _leads_to_container(row[-1])]
    return []


def _default_devices(routes: str) -> list[str]:
    """Return the devices of default routes. The second column is the destination in hexadecimal."""
    rows = (line.split("\t") for line in routes.split("\n")[1:])
    return [row[0] for row in rows if len(row) > 1 and row[1] == "00000000"]


def _find_bridge(device: Path) -> str:
    with suppress(OSError):
        return os.readlink(device / "master")
    return ""


def _read_routing_rules() -> list[bytes]:
    """Return the raw routing rules. A VPN's rules may divert frames from our tunnel."""
    with suppress(OSError):
        return list_routing_rules()
    return []


def _read_tunnel_routes() -> list[bytes]:
    """The kernel silently removes the route through a device that goes down, however briefly."""
    with suppress(OSError):
        return list_table(TUNNEL_TABLE)
    return []


def _read(path: Path) -> str:
    with suppress(OSError):
        return read_host_text(path)
    return ""
