from __future__ import annotations

import dns.flags
import dns.message
import dns.rcode
import dns.rrset
import pytest

from weave_cli.router.dns.server.upstream_order import PROBE_INTERVAL_S, UpstreamOrder, is_final

_SERVERS = ("a", "b", "c")


def test_silent_server_comes_last_until_it_responds() -> None:
    order = UpstreamOrder()
    order.was_silent("a", 10)
    assert order.plan(_SERVERS) == [("b",), ("c",), ("a",)]
    order.responded("a")
    assert order.plan(_SERVERS) == [("a",), ("b",), ("c",)]
    order.was_silent("a", 11)
    order.was_silent("b", 11)
    assert order.plan(_SERVERS) == [("c",), ("a", "b")]


def test_silent_server_is_probed_immediately_and_then_periodically() -> None:
    order = UpstreamOrder()
    assert order.probes_due(_SERVERS, 10) == []
    order.was_silent("a", 10)
    assert order.probes_due(_SERVERS, 10) == ["a"]
    order.was_silent("a", 11)
    assert order.probes_due(_SERVERS, 10 + PROBE_INTERVAL_S - 1) == []
    assert order.probes_due(("b", "c"), 10 + PROBE_INTERVAL_S) == [], "it is no longer configured"
    assert order.probes_due(_SERVERS, 10 + PROBE_INTERVAL_S) == ["a"]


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
def test_refusals_failures_and_referrals_are_not_final(
    rcode: dns.rcode.Rcode, flags: int, has_record: bool, expected: bool
) -> None:
    response = dns.message.make_response(dns.message.make_query("www.example.com.", "A"))
    response.flags = dns.flags.QR | flags
    response.set_rcode(rcode)
    if has_record:
        response.answer.append(dns.rrset.from_text("www.example.com.", 1, "IN", "A", "10.0.0.1"))
    assert is_final(response.to_wire()) is expected
