"""Runs weaveDNS on loopback, and queries it with dnspython."""

from __future__ import annotations

import socket
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import dns.edns
import dns.flags
import dns.message
import dns.query
import dns.rcode

from tests.fakes.names import FakeNames
from weave_cli.router.dns.server import upstream as dns_upstream
from weave_cli.router.dns.server.server import DnsServer

TIMEOUT_S = 10.0


def names() -> FakeNames:
    return FakeNames(addresses={"web.weave.local.": [1], "many.weave.local.": list(range(60))})


def make_server(address: str, port: int, served: FakeNames, **options: Any) -> DnsServer:
    """A server that has all names and allows recursion for every client."""
    return DnsServer(
        address,
        port,
        served,
        domain="weave.local.",
        is_complete=lambda: True,
        may_recurse=lambda client: True,
        **options,
    )


@contextmanager
def serving(
    served: FakeNames | None = None,
    *,
    address: str = "127.0.0.1",
    upstream: tuple[str, ...] = (),
    upstream_port: int = 53,
    timeout_s: float = dns_upstream.RESPONSE_TIMEOUT_S,
    directory: Path = Path("/nonexistent"),
) -> Iterator[DnsServer]:
    """Run a server with these upstream addresses until the context exits."""
    if upstream:
        lines = "".join(f"nameserver {server}\n" for server in upstream)
        (directory / "resolv.conf").write_text(lines)
    server = make_server(
        address,
        0,
        served or names(),
        resolv_conf=directory / "resolv.conf",
        response_timeout_s=timeout_s,
        upstream_port=upstream_port,
    )
    server.start()
    try:
        yield server
    finally:
        server.stop()


def ask(server: DnsServer, name: str, kind: str = "A", *, tcp: bool = False, at: str = "127.0.0.1") -> Any:
    """Query the server and return the parsed response; dnspython checks that it matches the query."""
    query = dns.message.make_query(name, kind)
    exchange = dns.query.tcp if tcp else dns.query.udp
    return exchange(query, at, port=server.port, timeout=TIMEOUT_S)


def addresses(response: Any) -> list[str]:
    return [str(data) for rrset in response.answer for data in rrset]


@contextmanager
def client(server: DnsServer) -> Iterator[socket.socket]:
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as udp:
        udp.settimeout(TIMEOUT_S)
        udp.connect(("127.0.0.1", server.port))
        yield udp


@contextmanager
def connection(server: DnsServer) -> Iterator[socket.socket]:
    with socket.create_connection(("127.0.0.1", server.port), timeout=TIMEOUT_S) as tcp:
        yield tcp
