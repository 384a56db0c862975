"""A minimal HTTP load generator: sequential requests on one connection.

    python -m tests.bench.http_load IP:PORT METHOD PATH COUNT

{} in PATH becomes 0, 1, 2 ... Prints requests per second, or fails at the first non-2xx response. Uses raw
sockets, because an HTTP library would dominate the measurement.
"""

from __future__ import annotations

import socket
import sys
import time


def main(address: str, method: str, path: str, count: int) -> float:
    host, _, port = address.rpartition(":")
    requests = [
        f"{method} {path.replace('{}', str(number))} HTTP/1.1\r\nHost: {address}\r\n\r\n".encode()
        for number in range(count)
    ]
    with socket.create_connection((host, int(port))) as connection:
        connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        start_time = time.perf_counter()
        for request in requests:
            connection.sendall(request)
            response = connection.recv(4096)
            while not _is_complete(response):
                chunk = connection.recv(4096)
                if not chunk:
                    sys.exit(f"the connection ended after {response!r}")
                response += chunk
            if not response.startswith(b"HTTP/1.1 2"):
                sys.exit(f"{request!r}: {response!r}")
        return count / (time.perf_counter() - start_time)


def _is_complete(response: bytes) -> bool:
    head, blank, body = response.partition(b"\r\n\r\n")
    if not blank:
        return False
    _, has_length, rest = head.partition(b"Content-Length: ")
    return len(body) == int(rest.partition(b"\r\n")[0]) if has_length else True


if __name__ == "__main__":
    print(main(sys.argv[1], sys.argv[2], sys.argv[3], int(sys.argv[4])))
