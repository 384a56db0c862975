"""The routes that decide where a container's multicast goes."""

from __future__ import annotations

import socket
from pathlib import Path
from typing import Final

from weave_cli.host.netlink.routes import RESERVED, list_routes
from weave_cli.net.addresses import parse_address

_FIRST_GROUP: Final = parse_address("224.0.0.0")


def uses_reserved_addresses() -> bool:
    """Whether the host has subnets, such as Docker's bridges, that a route for 224.0.0.0/3 would cut off."""
    return any(route.address in RESERVED.network for route, _ in list_routes())


def read_multicast_prefixes(pid: int) -> set[int]:
    """Return the prefix lengths of the routes for 224.0.0.0 in a process's namespace. Raises OSError."""
    header, *rows = map(str.split, Path(f"/proc/{pid}/net/route").read_text().splitlines() or [""])
    return {
        int(row[header.index("Mask")], 16).bit_count()
        for row in rows
        if socket.ntohl(int(row[header.index("Destination")], 16)) == _FIRST_GROUP
    }
