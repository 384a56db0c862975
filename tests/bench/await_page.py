"""Poll the local router until a response contains WORD. Run in a lab host before the router starts.

    python -m tests.bench.await_page PATH WORD

Polls 100 times per second and prints the Unix time of the first match in the headers or the body.
"""

from __future__ import annotations

import contextlib
import socket
import sys
import time
from typing import Final

from weave_cli.base.constants import HTTP_ADDRESS

_PAUSE_S: Final = 0.01
_TIMEOUT_S: Final = 55.0


def main(path: str, word: str) -> None:
    deadline = time.monotonic() + _TIMEOUT_S
    while time.monotonic() < deadline:
        with contextlib.suppress(OSError):
            if word in _get(path):
                print(time.time())
                return
        time.sleep(_PAUSE_S)
    sys.exit(f"{path} never contained {word!r}")


def _get(path: str) -> str:
    host, _, port = HTTP_ADDRESS.rpartition(":")
    with socket.create_connection((host, int(port)), timeout=5) as connection:
        connection.sendall(f"GET {path} HTTP/1.0\r\nHost: {host}\r\n\r\n".encode())
        response = b""
        while chunk := connection.recv(65_536):
            response += chunk
    return response.decode()


if __name__ == "__main__":
    main(*sys.argv[1:])
