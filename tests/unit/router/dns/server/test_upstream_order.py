from __future__ import annotations

import dns.flags
import dns.message
import dns.rcode
import dns.rrset
import pytest

from weave_cli.router.dns.server.upstream_order import TEST_INTERVAL_S, Plan, UpstreamOrder, is_final

_SERVERS = ("a", "b", "c")


def test_a_silent_server_comes_last_until_it_answers_anything() -> None:
    order = UpstreamOrder()
    order.was_silent("a", 10)
    assert order.plan(_SERVERS) == Plan(in_turn=("b", "c"), silent=("a",))
    order.answered("a")
    assert order.plan(_SERVERS) == Plan(in_turn=_SERVERS, silent=())


def test_a_silent_server_is_tested_at_once_and_again_and_again() -> None:
    order = UpstreamOrder()
    assert order.tests_due(_SERVERS, 10) == []
    order.was_silent("a", 10)
    assert order.tests_due(_SERVERS, 10) == ["a"]
    order.was_silent("a", 11)
    assert order.tests_due(_SERVERS, 10 + TEST_INTERVAL_S - 1) == []
    assert order.tests_due(("b", "c"), 10 + TEST_INTERVAL_S) == [], "the host asks it no more"
    assert order.tests_due(_SERVERS, 10 + TEST_INTERVAL_S) == ["a"]


@pytest.mark.parametrize(
    ("rcode", "flags", "has_record", "expected"),
    [
        (dns.rcode.NOERROR, dns.flags.RA, True, True),
        (dns.rcode.NOERROR, dns.flags.RA, False, True),
        (dns.rcode.NOERROR, dns.flags.AA, False, True),
        (dns.rcode.NOERROR, 0, True, True),
        (dns.rcode.NOERROR, 0, False, False),
        (dns.rcode.NXDOMAIN, dns.flags.RA, False, True),
        (dns.rcode.SERVFAIL, dns.flags.RA, False, False),
        (dns.rcode.REFUSED, 0, False, False),
        (dns.rcode.NOTIMP, 0, False, False),
        (dns.rcode.FORMERR, 0, False, False),
    ],
)
def test_a_server_that_refuses_fails_or_does_not_look_is_not_the_last_word(
    rcode: dns.rcode.Rcode, flags: int, has_record: bool, expected: bool
) -> None:
    answer = dns.message.make_response(dns.message.make_query("www.example.com.", "A"))
    answer.flags = dns.flags.QR | flags
    answer.set_rcode(rcode)
    if has_record:
        answer.answer.append(dns.rrset.from_text("www.example.com.", 1, "IN", "A", "10.0.0.1"))
    assert is_final(answer.to_wire()) is expected
