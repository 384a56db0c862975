"""IPv6 as values: addresses and targets as users type them, subnets, firewall rules, packets."""

from __future__ import annotations

import json
import struct
from ipaddress import ip_address

import pytest
from hypothesis import given
from hypothesis import strategies as st

from weave_cli.base.errors import UsageError
from weave_cli.base.names import PeerName
from weave_cli.host.firewall.rules import FirewallFacts, wanted_chains, with_router_facts
from weave_cli.net.addresses import join_host_port, parse_any_cidr, parse_cidr, parse_trusted_subnets
from weave_cli.net.checksum import internet_checksum
from weave_cli.net.ipv6 import (
    Ipv6Subnets,
    choose_address6,
    derive_address6,
    derive_subnet6,
    find_ipv4,
    parse_subnet6,
)
from weave_cli.net.peer_targets import split_target
from weave_cli.router.datapath.forwarder.fragmentation import fit_frame
from weave_cli.router.echo.echo_host6 import EchoHost6
from weave_cli.router.mesh.ipv6_notice import Ipv6Notice
from weave_cli.router.mesh.name_conflicts import NameConflict, decode_conflicts, encode_conflicts

US, THEM = ip_address("fd00::1").packed, ip_address("fd00::2").packed
OUR_MAC, THEIR_MAC = bytes.fromhex("020000000001"), bytes.fromhex("020000000002")


@pytest.mark.parametrize(
    ("typed", "meant"),
    [
        ("2001:DB8:0::12", "[2001:db8::12]"),
        ("2001:db8::12:6783", "[2001:db8::12:6783]"),
        ("[2001:db8::12]", "[2001:db8::12]"),
        ("[2001:db8::12]:7000", "[2001:db8::12]:7000"),
        ("[fe80::1%eth0.5]:7000", "[fe80::1%eth0.5]:7000"),
        ("2001:db8::12%eth0", "[2001:db8::12]"),
        ("::ffff:192.0.2.1", "192.0.2.1"),
        ("cafe:7000", "cafe:7000"),
    ],
)
def test_peers_are_read_as_users_type_them(typed: str, meant: str) -> None:
    assert join_host_port(*split_target(typed)) == meant


@pytest.mark.parametrize("typed", ["[2001:db8::12", "2001:db8::12]:1", "2001:::1", "fe80::1", "[host]:1"])
def test_mistyped_peers_are_refused(typed: str) -> None:
    with pytest.raises(UsageError):
        split_target(typed)


def test_default_subnet_is_the_same_in_every_release() -> None:
    """Hosts of different releases derive it on their own."""
    subnet = derive_subnet6(parse_cidr("10.32.0.7/12"))
    assert str(subnet) == "fd63:2b30:78d8:6163::/64"
    assert str(derive_address6(subnet, 0x0A200007)) == "fd63:2b30:78d8:6163:0:ea7e:a20:7/64"


def test_chosen_subnet_is_for_the_default_ipv4_subnet_only() -> None:
    default, chosen, other = parse_cidr("10.32.0.0/12"), parse_subnet6("fd00::/64"), parse_cidr("10.2.1.1/24")
    subnets = Ipv6Subnets(is_on=True, default=default, chosen=chosen)
    assert (subnets.find(), subnets.find(parse_cidr("10.40.0.1/12"))) == (chosen, chosen)
    assert subnets.find(other) == derive_subnet6(other)
    assert Ipv6Subnets(default=default).find() is None


@pytest.mark.parametrize("text", ["10.0.0.0/8", "fd00::1/64", "fe80::/64", "ff02::/16", "::/0", "fd00::/81"])
def test_unusable_subnets_are_refused(text: str) -> None:
    with pytest.raises(UsageError):
        parse_subnet6(text)


def test_random_address_is_never_a_derived_one_or_the_subnet() -> None:
    subnet = parse_any_cidr("fd00::/64")
    draws = iter([0, 0xEA7E0A200001, 5])
    address = choose_address6(subnet, lambda _: next(draws))
    assert address == subnet.address + 5 and find_ipv4(address) is None


def list_rules(facts: FirewallFacts, *, ipv6: bool) -> list[str]:
    return [f"-A {chain.name} {rule}" for chain in wanted_chains(facts, ipv6=ipv6) for rule in chain.rules]


@pytest.mark.parametrize("trusted", ["", "10.0.0.0/8", "2001:db8::/48", "10.0.0.0/8,::/0"])
def test_each_family_has_the_rules_for_its_trusted_subnets(trusted: str) -> None:
    facts = FirewallFacts(clear_sources=parse_trusted_subnets(trusted), dns_listens="172.17.0.1")
    rules, rules6 = list_rules(facts, ipv6=False), list_rules(facts, ipv6=True)
    assert "::" not in "".join(rules) and "." not in "".join(rules6)
    assert with_router_facts(FirewallFacts(), rules, rules6) == facts


def test_notice_of_ipv6_is_passed_on_once() -> None:
    uses = []
    notice = Ipv6Notice(is_in_use=False, on_first_use=lambda: uses.append(1))
    assert notice.complete_state(0) is None and notice.on_gossip(b"", 0) is None
    told = b"\x01"
    news = notice.on_gossip(told, 0)
    assert news is not None and news.encode(0) == told
    assert notice.on_broadcast(PeerName(2), told, 0) is None
    assert uses == [1] and notice.is_in_use


def test_name_conflict_with_ipv6_is_readable_for_earlier_releases() -> None:
    conflict = NameConflict(name=PeerName(2), nickname="b", original="2001:db8::2", copy="10.0.0.4", since=1)
    text = encode_conflicts({conflict: 5}, 5)
    assert json.loads(text)[0]["original"] == "0.0.0.0"
    assert list(decode_conflicts(text.encode(), 5)) == [conflict]


def make_frame(protocol: int, payload: bytes) -> bytes:
    header = struct.pack(">IHBB", 6 << 28, len(payload), protocol, 64) + THEM + US
    return OUR_MAC + THEIR_MAC + b"\x86\xdd" + header + payload


def read_reply(frame: bytes | None) -> bytes:
    """The payload of a reply with the right addresses, length and checksum."""
    assert frame is not None
    assert frame[:14] == THEIR_MAC + OUR_MAC + b"\x86\xdd" and frame[22:54] == US + THEM
    payload = frame[54:]
    assert int.from_bytes(frame[18:20], "big") == len(payload)
    assert internet_checksum(US + THEM + struct.pack(">II", len(payload), frame[20]) + payload) == 0
    return payload


def test_packet_above_the_path_mtu_is_answered_unless_it_is_an_error_itself() -> None:
    frame = make_frame(17, bytes(1400))
    assert fit_frame(frame, mtu=1440, fragments_pass=False, is_flooded=False).frames == (frame,)
    fitted = fit_frame(frame, mtu=1400, fragments_pass=False, is_flooded=False)
    message = read_reply(fitted.answer)
    assert not fitted.frames and len(message) == 1240
    assert (message[0], message[4:8], message[8:]) == (2, (1400).to_bytes(4, "big"), frame[14:1246])
    error = make_frame(58, b"\x01" + bytes(1400))
    assert fit_frame(error, mtu=1400, fragments_pass=False, is_flooded=False).answer is None


def test_echo_host_answers_solicitations_and_pings() -> None:
    host = EchoHost6(OUR_MAC, int.from_bytes(US, "big"), 1450)
    advertisement = read_reply(host.receive(make_frame(58, b"\x87" + bytes(7) + US)))
    assert (advertisement[0], advertisement[8:]) == (136, US + b"\x02\x01" + OUR_MAC)
    assert host.receive(make_frame(58, b"\x87" + bytes(7) + THEM)) is None
    reply = read_reply(host.receive(make_frame(58, b"\x80\0\0\0" + b"abcdefg")))
    assert (reply[0], reply[4:]) == (129, b"abcdefg")


@given(st.sampled_from([6, 17, 44, 58]), st.binary(max_size=60), st.integers(0, 120))
def test_echo_host_survives_any_packet(protocol: int, payload: bytes, length: int) -> None:
    reply = EchoHost6(OUR_MAC, int.from_bytes(US, "big"), 1450).receive(
        make_frame(protocol, payload)[:length]
    )
    assert reply is None or read_reply(reply)
