"""Frames that containers on an isolated network send to weaveDNS."""

from __future__ import annotations

import random
import struct
from collections.abc import Callable
from typing import Final

from weave_cli.net.addresses import parse_address, parse_cidr
from weave_cli.router.dns.registry.resolution import Client, Question, Resolution, ReverseName
from weave_cli.router.dns.server.network_names import AuthoritativeResponder, NetworkNames
from weave_cli.router.dns.server.responses import PreparedResponses
from weave_cli.router.networks.internal_dns import InternalDnsHost
from weave_cli.router.networks.internal_dns_tcp import ACK, FIN, SYN

_SUBNET: Final = parse_cidr("10.48.0.0/24")
SERVER: Final = _SUBNET.address
CLIENT: Final = SERVER + 9
_OTHER: Final = parse_address("10.32.0.1")
_SERVER_MAC, _CLIENT_MAC = b"\2\0\0\0\0\1", b"\2\0\0\0\0\2"
_NAMES: Final[dict[str, list[int]]] = {
    "db.weave.local.": [SERVER + 2],
    "both.weave.local.": [SERVER + 3, _OTHER],
    "elsewhere.weave.local.": [_OTHER],
    "many.weave.local.": list(range(SERVER + 10, SERVER + 200)),
}


class _Names:
    def resolve(self, question: Question, find_client: Callable[[], Client]) -> Resolution:
        addresses = _NAMES.get(question.name)
        return Resolution(addresses and list(filter(question.wants, addresses)))

    def reverse(self, address: int, find_client: Callable[[], Client]) -> ReverseName:
        return ReverseName(next((name for name, addresses in _NAMES.items() if address in addresses), None))


def make_host() -> InternalDnsHost:
    return InternalDnsHost(_SERVER_MAC, _SUBNET, {CLIENT: "veth"}.get, random.Random(0))


def exchange(host: InternalDnsHost, frame: bytes) -> list[bytes]:
    """Return all replies to a frame, as on an internal network."""
    names = NetworkNames(_Names(), [_SUBNET])
    responder = AuthoritativeResponder(
        names, domain="weave.local.", ttl=1, rng=random.Random(0), is_complete=lambda: True
    )
    received = host.receive(frame)
    replies = list(received.frames)
    for request in received.requests:
        prepared = responder.prepare(
            request.query,
            over_udp=request.connection is None,
            find_client=lambda: Client((_SUBNET,), ("veth",)),
        )
        if isinstance(prepared, PreparedResponses):
            replies += host.respond(request, request.query[:2] + next(prepared.bodies))
    return replies


def arp_frame(sender: int, target: int) -> bytes:
    body = struct.pack(">HHHBBH6sI6xI", 0x0806, 1, 0x0800, 6, 4, 1, _CLIENT_MAC, sender, target)
    return b"\xff" * 6 + _CLIENT_MAC + body


def query_frame(query: bytes, *, sender: int = CLIENT) -> bytes:
    ip = struct.pack(">HBxH4xBB2xII", 0x0800, 0x45, 28 + len(query), 64, 17, sender, SERVER)
    return _SERVER_MAC + _CLIENT_MAC + ip + struct.pack(">HHH2x", 40000, 53, 8 + len(query)) + query


def tcp_frame(sequence: int, flags: int, data: bytes = b"", *, port: int = 40000) -> bytes:
    ip = struct.pack(">HBxH4xBB2xII", 0x0800, 0x45, 40 + len(data), 64, 6, CLIENT, SERVER)
    tcp = struct.pack(">HHI4xBBH4x", port, 53, sequence, 0x50, flags, 65535)
    return _SERVER_MAC + _CLIENT_MAC + ip + tcp + data


def seeds() -> list[bytes]:
    names = (
        b"\2db",
        b"\4many",
        b"\4many\5weave\5local",
        b"\7example\3com",
        b"\0012\0010\00248\00210\7in-addr\4arpa",
    )
    opt = struct.pack(">xHH6x", 41, 4096)
    queries = [struct.pack(">6H", 1, 0x0100, 1, 0, 0, 1) + name + b"\0\0\1\0\1" + opt for name in names]
    stream = b"".join(struct.pack(">H", len(query)) + query for query in queries)
    return [arp_frame(CLIENT, SERVER), tcp_frame(1, ACK | FIN, stream), *map(query_frame, queries)]


def check(data: bytes) -> None:
    host = make_host()
    host.receive(tcp_frame(0, SYN))
    for reply in exchange(host, data):
        assert reply[:12] == data[6:12] + _SERVER_MAC
