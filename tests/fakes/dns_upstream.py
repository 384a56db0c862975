"""A DNS server on loopback with scripted responses, over UDP and TCP."""

from __future__ import annotations

import errno
import socket
import threading
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field

#: Maps a query to the packets to send back, which may be none.
Behaviour = Callable[[bytes], Sequence[bytes]]


def respond_with_refused(query: bytes) -> list[bytes]:
    """Echo the query as a response with the rcode REFUSED."""
    return [query[:2] + b"\x81\x05" + query[4:]]


@dataclass
class FakeUpstream:
    """The server's address, and the queries that it received by transport."""

    address: str
    port: int
    by_udp: list[bytes] = field(default_factory=list)
    by_tcp: list[bytes] = field(default_factory=list)


@contextmanager
def fake_upstream(
    behaviour: Behaviour = respond_with_refused, *, address: str = "127.0.0.1", port: int = 0
) -> Iterator[FakeUpstream]:
    """Serve until the context exits; one query per TCP connection."""
    udp, tcp = bind_udp_and_tcp(address, port)
    fake = FakeUpstream(address, udp.getsockname()[1])

    def serve_udp() -> None:
        while True:
            query, client = udp.recvfrom(65535)
            if not client:
                return
            fake.by_udp.append(query)
            for response in behaviour(query):
                udp.sendto(response, client)

    def serve_tcp() -> None:
        while True:
            with suppress(ConnectionError):
                connection, _ = tcp.accept()
                with connection:
                    query = connection.recv(65535)[2:]
                    fake.by_tcp.append(query)
                    for response in behaviour(query):
                        connection.sendall(len(response).to_bytes(2, "big") + response)

    threads = [_start(serve_udp), _start(serve_tcp)]
    try:
        yield fake
    finally:
        for opened in (udp, tcp):
            with suppress(OSError):
                opened.shutdown(socket.SHUT_RDWR)
        for thread in threads:
            thread.join()
        udp.close()
        tcp.close()


def bind_udp_and_tcp(address: str = "127.0.0.1", port: int = 0) -> tuple[socket.socket, socket.socket]:
    """Bind both protocols to one port. The one that the kernel chooses for TCP may be in use for UDP."""
    family, *_, socket_address = socket.getaddrinfo(address, port, type=socket.SOCK_STREAM)[0]
    while True:
        tcp = socket.create_server(socket_address, family=family)
        udp = socket.socket(family, socket.SOCK_DGRAM)
        try:
            udp.bind(tcp.getsockname())
        except OSError as error:
            udp.close()
            tcp.close()
            if port or error.errno != errno.EADDRINUSE:
                raise
        else:
            return udp, tcp


def _start(target: Callable[[], None]) -> threading.Thread:
    def run() -> None:
        with suppress(OSError):  # the socket was shut down
            target()

    thread = threading.Thread(target=run, daemon=True)
    thread.start()
    return thread
