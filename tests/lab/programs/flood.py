"""Fills the pools of the router on this lab host until it is killed.

    python -m tests.lab.programs.flood [SOCKET...]

It holds idle connections to the TCP ports and to the given Unix sockets, and sends queries for outside names.
"""

from __future__ import annotations

import itertools
import socket
import sys
import time
from collections import deque
from contextlib import suppress
from typing import Any, Final

import dns.message

_DNS: Final = ("172.17.0.1", 53)
_PORTS: Final = (("127.0.0.1", 6783), ("127.0.0.1", 6784), _DNS)
_HELD: Final = 150
_ROUND_S: Final = 0.1
#: For each round: 140 queries per second, and 30 connections per second to each listener.
_QUERIES: Final = 14
_CONNECTIONS: Final = 3


def _connect(address: Any) -> socket.socket:
    sock = socket.socket(socket.AF_UNIX if isinstance(address, str) else socket.AF_INET)
    sock.setblocking(False)
    sock.connect_ex(address)
    return sock


def main(paths: list[str]) -> None:
    held: dict[Any, deque[socket.socket]] = {address: deque() for address in (*_PORTS, *paths)}
    udp = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
    for number in itertools.count():
        for _ in range(_QUERIES):
            with suppress(OSError):
                udp.sendto(dns.message.make_query(f"x{number}.example.com", "A").to_wire(), _DNS)
        for address, connections in held.items():
            connections.extend(_connect(address) for _ in range(_CONNECTIONS))
            while len(connections) > _HELD:
                connections.popleft().close()
        if number == _HELD // _CONNECTIONS:
            sys.stdout.write("full\n")
            sys.stdout.flush()
        time.sleep(_ROUND_S)


if __name__ == "__main__":
    main(sys.argv[1:])
