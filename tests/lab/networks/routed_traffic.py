"""Traffic of several protocols and sizes from a client to a server and back."""

from __future__ import annotations

import socket
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from functools import partial
from threading import Thread
from typing import NamedTuple

from tests.lab.helpers.isolation_probes import Namespace

#: Small, between the MTUs of a VPN and of weave, between those of weave and Ethernet, and fragmented.
SIZES = (16, 1400, 1450, 9000)
_ATTEMPT_S = 0.3


class Path(NamedTuple):
    client: Namespace
    server: Namespace
    address: str
    timeout_s: int = 8


@contextmanager
def open_sockets(path: Path, kind: int) -> Iterator[tuple[socket.socket, socket.socket, tuple[str, int]]]:
    """Yield the client's socket, the server's, and its address."""
    family = socket.AF_INET6 if ":" in path.address else socket.AF_INET
    with path.client.socket(family, kind) as client, path.server.socket(family, kind) as server:
        server.bind((path.address, 0))
        for end in (client, server):
            end.settimeout(path.timeout_s if kind == socket.SOCK_STREAM else _ATTEMPT_S)
        yield client, server, server.getsockname()[:2]


def echo(client: socket.socket, server: socket.socket, target: tuple[str, int], size: int = 16) -> bool:
    with suppress(OSError):
        client.sendto(bytes(size), target)
        server.sendto(*server.recvfrom(size))
        return len(client.recv(size)) == size
    return False


def send_udp(path: Path, size: int = 16) -> bool:
    """Path MTU discovery costs a datagram for each narrow link, so send several."""
    with open_sockets(path, socket.SOCK_DGRAM) as flow:
        return any(echo(*flow, size) for _ in range(int(path.timeout_s / _ATTEMPT_S)))


def ping(path: Path, options: str = "") -> bool:
    command = f"nsenter --net={path.client.path} ping -n -c1 -W1 {options} {path.address}".split()
    return any(
        subprocess.run(command, capture_output=True, check=False).returncode == 0
        for _ in range(path.timeout_s)
    )


def transfer(path: Path, size: int = 16) -> bool:
    """Download and then upload over TCP."""
    with suppress(OSError), open_sockets(path, socket.SOCK_STREAM) as (client, server, target):
        server.listen()
        client.connect(target)
        with server.accept()[0] as accepted:
            accepted.settimeout(path.timeout_s)
            return _copy(accepted, client, size) and _copy(client, accepted, size)
    return False


def _copy(sender: socket.socket, receiver: socket.socket, size: int) -> bool:
    def send() -> None:
        with suppress(OSError):
            sender.sendall(bytes(size))

    Thread(target=send).start()
    with receiver.makefile("rb") as stream:
        return len(stream.read(size)) == size


SMALL = {"TCP": transfer, "UDP": send_udp, "ping": ping}
ALL = {
    "TCP, 1 MB": partial(transfer, size=1 << 20),
    **{f"UDP, {size} bytes": partial(send_udp, size=size) for size in SIZES},
    **{f"ping, {size} bytes": partial(ping, options=f"-s{size}") for size in SIZES},
    "ping, TTL 64": partial(ping, options="-t64"),
}
