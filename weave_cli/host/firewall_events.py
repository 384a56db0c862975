"""Tells when somebody changes the chains that lead to our firewall rules, or the host's routing rules.

The kernel tells of changes in nftables, which iptables-nft makes too; of iptables-legacy it tells nothing.
"""

from __future__ import annotations

import asyncio
import socket
from collections.abc import Callable
from contextlib import AbstractContextManager
from typing import Final

from weave_cli.host.netlink_socket import open_events
from weave_cli.host.nftables import DOCKER_BRIDGE_CHAIN

_RTNLGRP_IPV4_RULE: Final = 8
_NETLINK_NETFILTER: Final = 12
NFNLGRP_NFTABLES: Final = 7
NFNLGRP_NFTRACE: Final = 9
_LONGEST_MESSAGE: Final = 1 << 16

#: Names in the kernel's messages, which end in a zero byte and follow a header that does. Docker has rules
#: for each of its networks in one of the last, depending on its version and on its `firewall-backend`.
_CHAINS: Final = (
    b"\0FORWARD\0",
    b"\0INPUT\0",
    b"\0WEAVE",
    b"\0DOCKER-ISOLATION-STAGE-1\0",
    b"\0DOCKER-BRIDGE\0",
    f"\0{DOCKER_BRIDGE_CHAIN}".encode(),
)


def open_netfilter_socket(group: int) -> AbstractContextManager[socket.socket]:
    """A socket that hears from now on what the kernel tells that group (`enum nfnetlink_groups`).

    It tells of this network namespace, and the socket never blocks. Raises OSError.
    """
    return open_events(group, _NETLINK_NETFILTER)


def open_firewall_events() -> AbstractContextManager[socket.socket]:
    """A socket for `wait_for_change`. Raises OSError."""
    return open_netfilter_socket(NFNLGRP_NFTABLES)


def open_routing_events() -> AbstractContextManager[socket.socket]:
    """A socket that gets a message for each change of a routing rule. Raises OSError."""
    return open_events(_RTNLGRP_IPV4_RULE)


async def wait_for_routing_change(events: socket.socket) -> None:
    await _receive(events)


async def wait_for_change(events: socket.socket, on_any: Callable[[], None] = lambda: None) -> None:
    """Return once a chain that concerns us has changed, or may have. on_any: called after each change."""
    while True:
        message = await _receive(events)
        on_any()
        if is_about_us(message):
            return


def is_about_us(message: bytes) -> bool:
    """May it change what our rules do?"""
    return any(chain in message for chain in _CHAINS)


async def _receive(events: socket.socket) -> bytes:
    try:
        return await asyncio.get_running_loop().sock_recv(events, _LONGEST_MESSAGE)
    except OSError:  # ENOBUFS: more changes than the socket could hold, any of them may have been about us
        return _CHAINS[0]
