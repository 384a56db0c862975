"""Find the IPv4 addresses that a network namespace has recently talked to, or tried to, from /proc."""

from __future__ import annotations

import socket
from ipaddress import IPv4Address
from pathlib import Path
from typing import Final

from weave_cli.host.system.listeners import V4_MAPPED, read_sockets

#: Column of /proc/net/tcp[6].
_REMOTE: Final = 2


def read_remote_addresses() -> set[IPv4Address]:
    """Return the neighbours and TCP peers of the calling thread's namespace.

    Neighbours include those that never responded. Closed connections stay listed for a minute (TIME_WAIT).
    """
    neighbours = Path("/proc/thread-self/net/arp").read_text().splitlines()[1:]
    peers = (columns[_REMOTE].partition(":")[0].removeprefix(V4_MAPPED) for columns in read_sockets("tcp"))
    return {
        *(IPv4Address(line.split()[0]) for line in neighbours),
        *(IPv4Address(socket.ntohl(int(peer, 16))) for peer in peers if len(peer) == 8),
    }
