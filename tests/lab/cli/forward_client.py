"""A client for test_forward.py, run on a lab host: `python3 - PORT`.

The server sends its name, echoes its input, and after the end of the input sends `end`.
"""

from __future__ import annotations

import os
import socket
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress

_CONNECTIONS = 6
_SIZE = 3 << 20


def connect(port: int) -> socket.socket:
    return socket.create_connection(("localhost", port), timeout=60)


def exchange(port: int) -> str:
    """Return the server's name."""
    data = os.urandom(_SIZE)

    def send() -> None:
        sock.sendall(data)
        sock.shutdown(socket.SHUT_WR)

    with connect(port) as sock, sock.makefile("rb") as stream:
        name = stream.readline()
        threading.Thread(target=send).start()
        assert stream.read() == data + b"end\n"
    return name.decode().strip()


def main() -> None:
    port = int(sys.argv[1])
    with connect(port) as stalled:
        # This client never reads, so back-pressure must stop it, and only it.
        stalled.settimeout(1)
        with suppress(TimeoutError):
            for _ in range(256):
                stalled.sendall(bytes(1 << 20))
            sys.exit("256 MiB were buffered")
        with ThreadPoolExecutor(_CONNECTIONS) as pool:
            sys.stdout.write(" ".join(set(pool.map(exchange, [port] * _CONNECTIONS))))


if __name__ == "__main__":
    main()
