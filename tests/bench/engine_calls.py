"""Print the median microseconds per Docker API call. Run on the Docker host.

python -m tests.bench.engine_calls SOCKET PATH COUNT [keep]
"""

from __future__ import annotations

import http.client
import socket
import statistics
import sys
import time


def main(arguments: list[str]) -> None:
    """With `keep`, all calls share one connection."""
    path, target, count, *rest = arguments
    keep_alive = bool(rest)
    connection = _open(path)
    durations: list[float] = []
    for _ in range(int(count)):
        start_time = time.perf_counter()
        if not keep_alive:
            connection.close()
            connection = _open(path)
        connection.request("GET", target)
        connection.getresponse().read()
        durations.append((time.perf_counter() - start_time) * 1e6)
    print(f"{statistics.median(durations):.1f}")


def _open(path: str) -> http.client.HTTPConnection:
    connection = http.client.HTTPConnection("docker")
    connection.sock = socket.socket(socket.AF_UNIX)
    connection.sock.connect(path)
    return connection


if __name__ == "__main__":
    main(sys.argv[1:])
