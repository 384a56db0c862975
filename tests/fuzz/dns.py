"""DNS queries: every response is parseable and within the size limit."""

from __future__ import annotations

import random
from collections.abc import Callable

from tests.fuzz.seeds import recorded, with_choice
from weave_cli.router.dns.registry.resolution import Client, Question, Resolution, ReverseName
from weave_cli.router.dns.server.queries import HEADER_LENGTH, parse_query
from weave_cli.router.dns.server.responses import DnsResponder, PreparedResponses, server_failure


class _Names:
    def resolve(self, question: Question, find_client: Callable[[], Client]) -> Resolution:
        if not question.is_in_domain and not question.name.startswith("a"):
            return Resolution(None)
        return Resolution([*filter(question.wants, range(60) if question.name.lower()[0] == "m" else [1])])

    def reverse(self, address: int, find_client: Callable[[], Client]) -> ReverseName:
        return ReverseName("web.weave.local." if address & 1 else None)


def seeds() -> list[bytes]:
    return with_choice(recorded("dns-queries"), 2)


def check(data: bytes) -> None:
    over_udp, packet = bool(data and data[0] & 1), data[1:]
    answerer = DnsResponder(
        _Names(), domain="weave.local.", ttl=1, rng=random.Random(0), is_complete=lambda: True
    )
    response = answerer.prepare(packet, over_udp=over_udp, find_client=Client)
    if isinstance(response, PreparedResponses):
        body = next(response.bodies)
        reply = parse_query(packet[:2] + body)
        # FORMERR and NOTIMP have no question, but may have an OPT record.
        is_rejected = body[1] & 0x0F in (1, 4) and not reply.question_count
        if len(body) + 2 > HEADER_LENGTH and not is_rejected:
            query = parse_query(packet)
            assert reply.question == query.question
            limit = query.udp_limit if over_udp else 65535
            has_one_record = body[4:6] in (b"\0\0", b"\0\1")
            assert has_one_record or len(body) + 2 <= max(limit, HEADER_LENGTH + len(query.question))
    elif len(packet) >= HEADER_LENGTH and not packet[2] & 0x80:
        parse_query(server_failure(packet))
