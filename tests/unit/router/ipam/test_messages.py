"""Decoding and encoding of the allocator's messages, including malformed ones."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from tests.fakes.allocators import FakeAllocatorMesh, FakePeer
from tests.vectors.load import load
from weave_cli.base.errors import RemoteProtocolError
from weave_cli.base.peer_names import PeerName, format_peer_name
from weave_cli.net.addresses import Range, format_address, parse_address
from weave_cli.net.ipam_init import IpamInit
from weave_cli.router.ipam.election import Claims, ProposalId
from weave_cli.router.ipam.messages import (
    State,
    UnicastKind,
    decode_range,
    decode_ring,
    decode_state,
    encode_range,
    encode_state,
)
from weave_cli.router.ipam.ring import Ring

MESSAGES: list[dict[str, Any]] = load("ipam-messages")["vectors"]
STATES = [
    vector
    for vector in MESSAGES
    if vector["kind"] != "unicast payload" or vector["hex"].startswith(f"{UnicastKind.RING_UPDATE:02x}")
]
REQUESTS = [vector for vector in MESSAGES if vector not in STATES]


def state_bytes(vector: dict[str, Any]) -> bytes:
    data = bytes.fromhex(vector["hex"])
    return data[1:] if vector["kind"] == "unicast payload" else data


def ring_as_recorded(ring: Ring, sender: PeerName) -> dict[str, Any]:
    return {
        "Start": format_address(ring.whole.start),
        "Start_uint32": ring.whole.start,
        "End_exclusive_uint32": ring.whole.end,
        "Peer": format_peer_name(sender),
        "Entries": [
            {
                "Token": format_address(entry.token),
                "Peer": format_peer_name(entry.peer),
                "Version": entry.version,
                "Free": entry.free,
            }
            for entry in ring.entries
        ],
        "Seeds": [format_peer_name(seed) for seed in ring.seeds],
    }


def proposal_as_recorded(proposal: ProposalId) -> dict[str, Any]:
    name = format_peer_name(proposal.proposer.name)
    return {"Round": proposal.round, "Proposer": {"Name": name, "UID": proposal.proposer.uid}}


def as_recorded(state: State) -> dict[str, Any]:
    """The state in the format of the vectors, with unordered lists sorted."""
    paxos = None
    if state.paxos is not None:
        paxos = [
            {
                "NodeID": {"Name": format_peer_name(node.name), "UID": node.uid},
                "Promise": proposal_as_recorded(claims.promise),
                "Accepted": proposal_as_recorded(claims.accepted),
                "AcceptedVal": {
                    "Value": sorted(map(format_peer_name, claims.value)),
                    "Origin": proposal_as_recorded(claims.origin),
                },
            }
            for node, claims in sorted(state.paxos.items())
        ]
    return {
        "Now": state.now,
        "Nicknames": {format_peer_name(name): nickname for name, nickname in state.nicknames.items()},
        "Paxos": paxos,
        "Ring": state.ring and ring_as_recorded(state.ring, state.sender),
    }


@pytest.mark.parametrize("vector", STATES, ids=lambda vector: vector["name"][:40])
def test_states_from_go_routers_are_decoded(vector: dict[str, Any]) -> None:
    state = decode_state(state_bytes(vector))
    expected = vector["decoded"]
    if expected["Paxos"]:
        for node in expected["Paxos"]:
            node["AcceptedVal"]["Value"].sort()
        expected["Paxos"].sort(key=lambda node: (node["NodeID"]["Name"], node["NodeID"]["UID"]))
    assert as_recorded(state) == {key: expected[key] for key in ("Now", "Nicknames", "Paxos", "Ring")}
    assert decode_state(encode_state(state)) == state


@pytest.mark.parametrize("vector", REQUESTS, ids=lambda vector: vector["name"][:40])
def test_space_requests_from_go_routers_are_decoded(vector: dict[str, Any]) -> None:
    data, decoded = bytes.fromhex(vector["hex"]), vector["decoded"]
    assert data[0] == decoded["type"]
    part = decode_range(data[1:])
    assert part == Range(parse_address(decoded["Start"]), decoded["End_uint32"])
    assert decode_range(encode_range(part)) == part


def test_highest_election_round_is_rejected() -> None:
    state = decode_state(bytes.fromhex(MESSAGES[3]["hex"]))
    (voter,) = state.paxos or {}
    last = Claims(ProposalId((1 << 64) - 1, voter))
    with pytest.raises(RemoteProtocolError, match="round"):
        decode_state(encode_state(replace(state, paxos={voter: last})))


@pytest.mark.parametrize(("start", "end"), [(5, 5), (6, 5), (0, 1 << 33)])
def test_invalid_ranges_are_rejected(start: int, end: int) -> None:
    with pytest.raises(RemoteProtocolError):
        decode_range(encode_range(Range(start, end)))


def record_messages() -> tuple[FakeAllocatorMesh, list[FakePeer], list[tuple[bool, bytes]]]:
    """Three peers, one of them still electing, and the messages that they have exchanged."""
    mesh = FakeAllocatorMesh(1)
    messages: list[tuple[bool, bytes]] = []
    original = mesh.post

    def post(source: PeerName, to: PeerName | None, data: bytes) -> None:
        messages.append((to is None, data))
        original(source, to, data)

    mesh.post = post  # type: ignore[method-assign]
    host1 = mesh.add(1)
    host1.wait_for_ring()
    host2 = mesh.add(2)
    mesh.gossip()
    host2.allocate("a")
    host2.claim("b", "10.32.0.9/26")
    host1.allocate("c")
    mesh.deliver()
    isolated = mesh.add(3, IpamInit(peer_count=3))
    mesh.cut([host1, host2], [isolated])
    isolated.allocate("d")
    return mesh, [host1, host2, isolated], messages


@settings(max_examples=150, deadline=None)
@given(changes=st.lists(st.tuples(st.integers(0, 1 << 16), st.integers(0, 1 << 16)), min_size=1, max_size=4))
def test_corrupt_messages_neither_crash_nor_block_the_allocator(changes: list[tuple[int, int]]) -> None:
    mesh, peers, messages = record_messages()
    for index, bit in changes:
        is_broadcast, data = messages[index % len(messages)]
        broken = bytearray(data)
        broken[bit // 8 % len(broken)] ^= 1 << bit % 8
        for peer in peers:
            before = peer.allocator.owned()
            try:
                if is_broadcast:
                    peer.allocator.exchange.on_broadcast(PeerName(9), bytes(broken), mesh.now)
                    peer.allocator.exchange.on_gossip(bytes(broken), mesh.now)
                else:
                    peer.allocator.exchange.on_unicast(PeerName(9), bytes(broken), mesh.now)
            except RemoteProtocolError as error:
                assert str(error)
            assert before.items() <= peer.allocator.owned().items()
    for peer in peers:
        mesh.now += 5
        peer.do(lambda allocator: allocator.on_wake(mesh.now))
        assert decode_state(peer.allocator.sender.encode_state(mesh.now)).sender in (peer.name, 0)


@pytest.mark.parametrize(
    ("field", "valid", "invalid"),
    [
        ("End", 1 << 32, (1 << 32) + 1),
        ("End", 257, 256),
        ("Peer", (1 << 48) - 1, 1 << 48),
        ("Version", (1 << 32) - 1, 1 << 32),
    ],
)
def test_values_of_a_ring_have_the_limits_of_go_routers(field: str, valid: int, invalid: int) -> None:
    def decode(number: int) -> Ring:
        entry = {"Token": 256, "Peer": 1, "Version": 0, "Free": 0, field: number}
        return decode_ring({"Start": 256, "End": 512, "Entries": [entry], "Seeds": [], field: number})

    assert decode(valid).entries
    with pytest.raises(RemoteProtocolError):
        decode(invalid)
