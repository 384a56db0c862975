"""Addresses that do not come from the allocator: their scope, the inquiry about them, and their DNS names."""

from __future__ import annotations

from typing import Any

import pytest

from weave_cli.base.constants import EXTERN_OWNER
from weave_cli.base.errors import RemoteProtocolError
from weave_cli.base.peer_names import PeerName
from weave_cli.net.addresses import parse_address
from weave_cli.net.networks import list_uncoordinated_subnets
from weave_cli.router.dns.registry.entries import NameEntry
from weave_cli.router.dns.registry.filters import without_ambiguous
from weave_cli.router.peers.inquiry_messages import InquiryRequest, decode_message, encode_message
from weave_cli.router_api.report.duplicate_addresses import read_users

POOLS = [{"Subnet": "172.18.0.0/16"}, {"Subnet": "fd00::/64", "IPRange": "fd00::1:0/112"}]
US, SECOND, THIRD = PeerName(1), PeerName(2), PeerName(3)


@pytest.mark.parametrize(
    ("changes", "is_uncoordinated"),
    [
        ({}, True),
        ({"Driver": "weave", "Options": {"works.weave.isolated": "false"}}, True),
        ({"Driver": "weave", "Options": {"works.weave.network": "mall"}}, True),
        ({"Driver": "weave"}, False),
        ({"Driver": "weave", "Scope": "global"}, False),
        ({"Driver": "bridge"}, False),
        ({"IPAM": {"Driver": "weavemesh", "Config": POOLS}}, False),
    ],
)
def test_uncoordinated_subnets(changes: dict[str, Any], is_uncoordinated: bool) -> None:
    network = {"Driver": "weavemesh", "Scope": "local", "IPAM": {"Driver": "default", "Config": POOLS}}
    subnets = list_uncoordinated_subnets(network | changes)
    assert [str(subnet) for subnet in subnets] == (["172.18.0.0/16"] if is_uncoordinated else [])


def test_inquiry_has_arguments() -> None:
    question = InquiryRequest(number=7, want="in-use", about=("weave/172.18.0.2",))
    assert decode_message(encode_message(question)) == question
    with pytest.raises(RemoteProtocolError):
        decode_message(b'{"ask":7,"want":"in-use","about":[[]]}')


def test_only_valid_responses_about_requested_addresses_count() -> None:
    contents = (None, {"problem": "unknown"}, {"inUse": "a"}, {"inUse": [{}, "b", "a"]})
    responses = [{"name": "7a::1", "nickname": "x\x1b[2J", "content": content} for content in contents]
    ((key, host),) = read_users(responses, ["a", "c"])
    assert key == "a" and "\x1b" not in host


def entry(name: str, container: str, origin: PeerName) -> NameEntry:
    address = parse_address("172.18.0.2")
    return NameEntry(hostname=name, container_id=container, origin=origin, address=address)


@pytest.mark.parametrize(
    ("origin", "other", "silent", "is_answered"),
    [
        (SECOND, entry("web.", "b" * 64, US), (), False),
        (SECOND, entry("web.", "b" * 64, THIRD), (), False),
        (SECOND, entry("web.", "b" * 64, THIRD), (THIRD,), True),
        (SECOND, entry("db.", "b" * 64, THIRD), (), True),
        (SECOND, entry("alias.", EXTERN_OWNER, THIRD), (), True),
        (US, entry("web.", "b" * 64, SECOND), (), True),
    ],
)
def test_name_does_not_resolve_to_another_container(
    origin: PeerName, other: NameEntry, silent: tuple[PeerName, ...], is_answered: bool
) -> None:
    entries = [entry("db.", "a" * 64, origin), other]
    named = [candidate for candidate in entries if candidate.hostname == "db."]
    assert without_ambiguous(named, lambda _: entries, US, silent) == (named if is_answered else [])


def test_a_nickname_of_the_wrong_type_is_ignored() -> None:
    response = {"name": "host", "nickname": 1, "content": {"inUse": [[], "key"]}}
    assert list(read_users([response], ["key", "other"])) == [("key", "host")]
