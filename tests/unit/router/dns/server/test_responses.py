"""Responses, compared with those of a recorded Go router and parsed by dnspython."""

from __future__ import annotations

from collections import Counter
from typing import Any

import dns.exception
import dns.flags
import dns.message
import dns.rcode
import dns.rdatatype
import pytest
from hypothesis import example, given, settings
from hypothesis import strategies as st

from tests.fakes.names import FakeNames
from tests.unit.router.dns.server.in_memory import (
    MANY_ADDRESSES,
    ON_WEAVE,
    ask,
    make_answerer,
    records_of,
    response_to,
)
from tests.vectors.load import load
from weave_cli.net.addresses import parse_address
from weave_cli.router.dns.registry.resolution import Client
from weave_cli.router.dns.server.responses import PreparedResponses, Unanswered, server_failure

#: Go routers deny these names although they exist.
_EXISTING = ("A of the domain itself", "A under in-addr.arpa", "PTR malformed")


@pytest.mark.parametrize("vector", load("dns-queries")["vectors"], ids=lambda vector: str(vector["name"]))
def test_queries_are_answered_as_by_a_go_router(vector: dict[str, Any]) -> None:
    packet = bytes.fromhex(vector["query_hex"])
    result = make_answerer().prepare(
        packet, over_udp=vector["transport"] == "udp", find_client=lambda: ON_WEAVE
    )
    if vector.get("no_answer"):
        assert result is Unanswered.IGNORE
        return
    expected = vector["response"]
    if any("192.0.2.1" in record for record in expected["answers"]):
        assert result is Unanswered.ASK_UPSTREAM
        return
    assert isinstance(result, PreparedResponses)
    response = packet[:2] + next(result.bodies)
    ours, theirs = map(dns.message.from_wire, (response, bytes.fromhex(vector["response_hex"])))
    assert (ours.id, ours.question) == (theirs.id, theirs.question)
    assert ours.edns == (0 if vector["edns_size"] else -1)  # Go routers omit the OPT record
    if theirs.rcode() == dns.rcode.NXDOMAIN:
        theirs.flags |= ours.flags & dns.flags.AA  # Go routers never set both
    if vector["name"] in _EXISTING:
        theirs.set_rcode(dns.rcode.NOERROR)
    if expected["answer_count"] <= 1:
        assert (ours.flags, list(map(str, ours.answer))) == (theirs.flags, list(map(str, theirs.answer)))
        return
    # The order is random, and Go routers do not compress names, so fewer of their records fit.
    addresses = records_of(ours)
    assert ours.flags == theirs.flags & ~dns.flags.TC | dns.flags.TC * (len(addresses) < len(MANY_ADDRESSES))
    assert len(addresses) >= expected["answer_count"]
    assert {parse_address(address) for address in addresses} <= set(MANY_ADDRESSES)


def test_flags_of_the_query_other_than_rd_and_cd_are_not_copied() -> None:
    query = dns.message.make_query("web.weave.local.", "A")
    query.flags = dns.flags.AA | dns.flags.TC | dns.flags.RA | dns.flags.AD | dns.flags.CD
    response = dns.message.from_wire(response_to(query.to_wire()))
    assert response.flags == dns.flags.QR | dns.flags.AA | dns.flags.RA | dns.flags.CD
    missing = dns.message.make_query("nope.weave.local.", "A")
    missing.flags = dns.flags.AA
    flags = dns.message.from_wire(response_to(missing.to_wire())).flags
    assert flags == dns.flags.QR | dns.flags.AA | dns.flags.RA | dns.rcode.NXDOMAIN


def test_duplicate_addresses_make_duplicate_records() -> None:
    names = FakeNames(addresses={"twice.weave.local.": [7, 7]})
    packet = dns.message.make_query("twice.weave.local.", "A").to_wire()
    assert response_to(packet, to=make_answerer(names))[6:8] == b"\0\2"


def test_each_address_comes_first_about_equally_often() -> None:
    names = FakeNames(addresses={"web.weave.local.": [1, 2, 3]})
    ready = make_answerer(names).prepare(
        dns.message.make_query("web", "A").to_wire(), over_udp=True, find_client=Client
    )
    assert isinstance(ready, PreparedResponses)
    first_counts = Counter(
        records_of(dns.message.from_wire(b"\0\0" + next(ready.bodies)))[0] for _ in range(16 * 8 * 30)
    )
    assert set(first_counts) == {"0.0.0.1", "0.0.0.2", "0.0.0.3"}
    assert min(first_counts.values()) > 0.7 * max(first_counts.values())


@pytest.mark.parametrize("size", [0, 20, 511, 512])
def test_edns_size_below_512_is_treated_as_512(size: int) -> None:
    query = dns.message.make_query("many.weave.local.", "A", use_edns=0, payload=size)
    response = dns.message.from_wire(response_to(query.to_wire()))
    assert response.flags & dns.flags.TC and len(records_of(response)) == 29


def test_tcp_response_fits_its_length_prefix() -> None:
    names = FakeNames(addresses={"huge.weave.local.": list(range(5000))})
    packet = dns.message.make_query("huge.weave.local.", "A").to_wire()
    response = response_to(packet, to=make_answerer(names), over_udp=False)
    assert 65000 < len(response) <= 65535 and dns.message.from_wire(response).flags & dns.flags.TC


def test_udp_response_size_is_capped_to_limit_amplification() -> None:
    names = FakeNames(addresses={"huge.weave.local.": list(range(3000))})
    packet = dns.message.make_query("huge.weave.local.", "A", use_edns=0, payload=65535).to_wire()
    response = response_to(packet, to=make_answerer(names))
    assert 4000 < len(response) <= 4096 and dns.message.from_wire(response).flags & dns.flags.TC


def test_dot_inside_a_label_does_not_end_it() -> None:
    names = FakeNames(addresses={"a.b.weave.local.": [1], "a.weave.local.": [2]})
    assert ask("a\\.b.weave.local.", to=make_answerer(names)).rcode() == dns.rcode.NXDOMAIN
    packet = dns.message.make_query("x\\.weave.local.", "A").to_wire()
    assert make_answerer(names).prepare(packet, over_udp=True, find_client=Client) is Unanswered.ASK_UPSTREAM


def test_names_in_utf8_are_found() -> None:
    names = FakeNames(addresses={"hôte.weave.local.": [1]})
    packet = bytes.fromhex("123401000001000000000000") + b"\5h\xc3\xb4te\5weave\5local\0\0\1\0\1"
    assert response_to(packet, to=make_answerer(names))[6:8] == b"\0\1"


@pytest.mark.parametrize(
    "hostname", ["x" * 64 + ".weave.local.", "a..weave.local.", ".".join(["y" * 60] * 5)]
)
def test_hostname_that_is_invalid_in_dns_is_forwarded_upstream(hostname: str) -> None:
    names = FakeNames(hostnames={parse_address("10.0.0.1"): hostname})
    packet = dns.message.make_query("1.0.0.10.in-addr.arpa.", "PTR").to_wire()
    assert make_answerer(names).prepare(packet, over_udp=True, find_client=Client) is Unanswered.ASK_UPSTREAM


@pytest.mark.parametrize(
    "name",
    ["5.0-25.2.0.192", "5.0/25.2.0.192", "5.0.2.0.192", "lb._dns-sd._udp.0.2.0.192", "256.0.0.10", "x"],
)
def test_reverse_names_without_a_valid_address_are_forwarded(name: str) -> None:
    packet = dns.message.make_query(f"{name}.in-addr.arpa.", "PTR").to_wire()
    assert make_answerer().prepare(packet, over_udp=True, find_client=Client) is Unanswered.ASK_UPSTREAM


@pytest.mark.parametrize("kind", ["DS", "DNSKEY", "NS", "SOA", "RRSIG", "CDS"])
def test_zone_queries_go_upstream_unless_a_container_has_the_name(kind: str) -> None:
    def result(name: str) -> PreparedResponses | Unanswered:
        return make_answerer().prepare(
            dns.message.make_query(name, kind).to_wire(), over_udp=True, find_client=Client
        )

    for name in (".", "com.", "arpa.", "in-addr.arpa.", "8.8.8.8.in-addr.arpa."):
        assert result(name) is Unanswered.ASK_UPSTREAM, name
    # A resolver would cache NXDOMAIN here for the container's address too.
    assert ask("web.", kind).rcode() == dns.rcode.NOERROR
    if kind == "DS":  # served by the parent zone
        assert result("weave.local.") is Unanswered.ASK_UPSTREAM
    else:
        assert ask("1.0.32.10.in-addr.arpa.", kind).rcode() == dns.rcode.NOERROR


def test_single_labels_from_weave_networks_are_never_forwarded() -> None:
    for kind in ("A", "AAAA", "MX", "TXT", "HTTPS", "ANY"):
        assert ask("com.", kind).rcode() == dns.rcode.NXDOMAIN


def test_another_domain_may_have_one_label_or_three() -> None:
    names = FakeNames(addresses={"web.lan.": [1], "web.a.b.c.": [2]})
    assert records_of(ask("WEB.lan.", to=make_answerer(names, domain="LAN."))) == ["0.0.0.1"]
    assert records_of(ask("web.", to=make_answerer(names, domain="lan."))) == ["0.0.0.1"]
    assert records_of(ask("web.a.b.c.", to=make_answerer(names, domain="a.b.c."))) == ["0.0.0.2"]


def test_other_opcodes_are_not_implemented() -> None:
    packet = bytes.fromhex("12342900000100000000000003776562057765617665056c6f63616c0000010001")
    assert response_to(packet).hex() == "1234a9040000000000000000"


@pytest.mark.parametrize(
    "packet_hex",
    [
        "123401000001000000000000",  # the announced question is missing
        "12340100000100000000000003776562c00c00010001",  # pointer in the first name
        "123401000001000000000000037765620000",  # truncated type
        "1234010000010000000000010377656200000100010000290200000000000aff",  # OPT longer than the packet
        "12340100000100000000000040" + "61" * 64 + "0000010001",  # label of 64 bytes
        "123401000001000000000000" + ("3f" + "61" * 63) * 4 + "0000010001",  # name of 257 bytes
    ],
)
def test_malformed_queries_get_a_format_error(packet_hex: str) -> None:
    assert response_to(bytes.fromhex(packet_hex)).hex() == "123481010000000000000000"


@given(st.binary(max_size=60) | st.binary(max_size=50).map(lambda tail: b"\0\0\1\0\0\1\0\0\0\0\0\1" + tail))
@example(b"")
@example(b"\0" * 11)
@settings(max_examples=400, deadline=None)
def test_any_input_gives_a_parseable_response_or_none(packet: bytes) -> None:
    for over_udp in (True, False):
        result = make_answerer().prepare(packet, over_udp=over_udp, find_client=Client)
        if isinstance(result, PreparedResponses):
            response = dns.message.from_wire(packet[:2] + next(result.bodies))
            assert response.id == int.from_bytes(packet[:2], "big") and response.flags & dns.flags.QR
        elif result is Unanswered.ASK_UPSTREAM:
            assert dns.message.from_wire(server_failure(packet)).rcode() == dns.rcode.SERVFAIL


_LABEL = st.text("aBz09-_", min_size=1, max_size=10)


@given(
    st.lists(_LABEL, min_size=1, max_size=4),
    st.sampled_from(["A", "AAAA", "MX", "PTR", "ANY"]),
    st.none() | st.integers(12, 5000),
)
@settings(max_examples=150, deadline=None)
def test_queries_from_dnspython_are_understood(labels: list[str], kind: str, size: int | None) -> None:
    name = ".".join([*labels, "weave", "local", ""])
    names = FakeNames(addresses={name.lower(): [1, 2, 3]})
    query = dns.message.make_query(name, kind, use_edns=None if size is None else 0, payload=size or 0)
    packet = query.to_wire()
    data = response_to(packet, to=make_answerer(names))
    assert len(data) <= max(size or 0, 512)
    response = dns.message.from_wire(data)
    assert query.is_response(response) and response.rcode() == dns.rcode.NOERROR
    if not response.flags & dns.flags.TC:
        assert sorted(records_of(response)) == (["0.0.0.1", "0.0.0.2", "0.0.0.3"] if kind == "A" else [])


@pytest.mark.parametrize(
    "name, kind, rcode",
    [
        ("web.weave.local.", "A", "NOERROR"),
        ("web.weave.local.", "AAAA", "NOERROR"),
        ("many.weave.local.", "A", "NOERROR"),
        ("none.weave.local.", "A", "NXDOMAIN"),
        ("1.0.32.10.in-addr.arpa.", "PTR", "NOERROR"),
    ],
)
def test_edns_query_is_answered_with_an_opt_record(name: str, kind: str, rcode: str) -> None:
    for has_edns in (True, False):
        query = dns.message.make_query(name, kind, use_edns=0 if has_edns else None, want_dnssec=has_edns)
        data = response_to(query.to_wire())
        response = dns.message.from_wire(data)
        assert dns.rcode.to_text(response.rcode()) == rcode
        assert response.edns == (0 if has_edns else -1)
        assert bool(response.ednsflags & dns.flags.DO) == has_edns
        assert len(data) <= (1232 if has_edns else 512)


def test_unknown_edns_version_gets_badvers_for_any_name() -> None:
    for name in ("web.weave.local.", "www.example.com."):
        query = dns.message.make_query(name, "A", use_edns=1)
        response = dns.message.from_wire(response_to(query.to_wire()))
        assert query.is_response(response) and not response.answer
        assert (response.rcode(), response.edns) == (dns.rcode.BADVERS, 0)


def test_errors_have_an_opt_record_too() -> None:
    query = dns.message.make_query("web.weave.local.", "A", use_edns=0).to_wire()
    doubled = query[:11] + b"\2" + query[12:] + query[-11:]
    notify = query[:2] + b"\x20" + query[3:]
    no_question = query[:4] + b"\0\0" + query[6:12] + query[-11:]
    for packet, rcode in ((doubled, "FORMERR"), (notify, "NOTIMP"), (no_question, "SERVFAIL")):
        response = dns.message.from_wire(response_to(packet))
        assert (dns.rcode.to_text(response.rcode()), response.edns) == (rcode, 0)
    assert dns.message.from_wire(server_failure(query)).edns == 0


def test_single_record_of_a_very_long_name_fits() -> None:
    name = ".".join(["x" * 59] * 4) + ".lan."
    names = FakeNames(addresses={name: [1]})
    packet = dns.message.make_query(name, "A").to_wire()
    response = response_to(packet, to=make_answerer(names, domain="lan."))
    assert len(response) <= 512 and records_of(dns.message.from_wire(response)) == ["0.0.0.1"]


def test_failure_of_upstream_keeps_question_and_id() -> None:
    query = dns.message.make_query("www.example.com.", "A")
    response = dns.message.from_wire(server_failure(query.to_wire()))
    assert query.is_response(response)
    assert response.rcode() == dns.rcode.SERVFAIL and response.flags & dns.flags.RA


@pytest.mark.parametrize(("name", "is_authoritative"), [("missing.weave.local.", True), ("missing.", False)])
def test_nxdomain_is_authoritative_only_inside_the_domain(name: str, is_authoritative: bool) -> None:
    response = ask(name)
    assert response.rcode() == dns.rcode.NXDOMAIN
    assert bool(response.flags & dns.flags.AA) == is_authoritative


@pytest.mark.parametrize(
    ("name", "kind", "rcode", "zone"),
    [
        ("a.missing.Weave.local.", "A", "NXDOMAIN", "Weave.local."),
        ("web.weave.local.", "AAAA", "NOERROR", "weave.local."),
        ("web.weave.local.", "SOA", "NOERROR", "weave.local."),
        ("weave.local.", "A", "NOERROR", "weave.local."),
        ("web.", "AAAA", "NOERROR", "web."),
        ("missing.", "A", "NXDOMAIN", "missing."),
        ("32.10.in-addr.arpa.", "A", "NOERROR", "32.10.in-addr.arpa."),
        ("1.0.32.10.in-addr.arpa.", "A", "NOERROR", "1.0.32.10.in-addr.arpa."),
    ],
)
def test_negative_response_may_be_cached_for_a_second(name: str, kind: str, rcode: str, zone: str) -> None:
    response = ask(name, kind)
    assert (dns.rcode.to_text(response.rcode()), response.answer) == (rcode, [])
    assert [str(rrset.name) for rrset in response.authority] == [zone]
    assert response.resolve_chaining().minimum_ttl == 1


def test_domain_has_the_soa_record_of_its_negative_responses() -> None:
    assert ask("weave.local.", "SOA").answer == ask("missing.weave.local.").authority != []
