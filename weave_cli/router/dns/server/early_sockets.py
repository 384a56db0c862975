"""weaveDNS's sockets, opened before the rest of the router is imported, which takes seconds on a busy host.

When the router restarts, queries wait there instead of being refused: many resolvers would not ask again.
"""

from __future__ import annotations

import socket
from collections.abc import Sequence
from pathlib import Path
from typing import Final

from weave_cli.base.errors import HostError
from weave_cli.base.names import DOCKER_BRIDGE
from weave_cli.host.netlink.interfaces import find_dns_address
from weave_cli.router.dns.server.sockets import open_sockets

#: In the working directory once the router has had a good start there.
SENTINEL: Final = Path("restart.sentinel")

Sockets = tuple[socket.socket, socket.socket]

_held: dict[tuple[str, int], Sockets] = {}


def hold_sockets(arguments: Sequence[str]) -> None:
    """Open those that a router with these arguments will need, if it restarts. Errors are for later."""
    listen = _find(arguments, "--dns-listen-address")
    address, _, port = listen.rpartition(":")
    if "--no-dns" in arguments or not port.isdigit() or not SENTINEL.exists():
        return
    if "--dns-follows-bridge" in arguments:
        address = find_dns_address(_find(arguments, "--docker-bridge") or DOCKER_BRIDGE) or address
    try:
        _held[address, int(port)] = open_sockets(address, int(port))
    except (HostError, OSError, OverflowError):
        return


def take_sockets(address: str, port: int, *, may_come: bool) -> Sockets:
    """As `open_sockets`, or those that are open already."""
    held = _held.pop((address, port), None)
    while _held:
        for opened in _held.popitem()[1]:
            opened.close()
    return held or open_sockets(address, port, may_come=may_come)


def _find(arguments: Sequence[str], option: str) -> str:
    prefix = f"{option}="
    return next((word.removeprefix(prefix) for word in arguments if word.startswith(prefix)), "")
