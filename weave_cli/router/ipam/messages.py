"""Messages of the gossip channel `IPallocation` (docs/protocol/addresses.md#messages)."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from enum import IntEnum
from typing import Any, Final, Self

from weave_cli.base.errors import RemoteProtocolError
from weave_cli.base.peer_names import PeerName
from weave_cli.net.addresses import Cidr, Range
from weave_cli.router.ipam.election import Claims, NodeId, ProposalId
from weave_cli.router.ipam.reserve_policy import Demand
from weave_cli.router.ipam.ring import Entry, Ring
from weave_cli.router.wire.gob_decode import decode_stream
from weave_cli.router.wire.gob_encode import encode_stream
from weave_cli.router.wire.gob_types import INT, STRING, UINT, MapOf, SliceOf, StructOf
from weave_cli.router.wire.messages import decode_peer

CHANNEL: Final = "IPallocation"

_NODE_ID: Final = StructOf("NodeID", (("Name", UINT), ("UID", UINT)))
_PROPOSAL: Final = StructOf("ProposalID", (("Round", UINT), ("Proposer", _NODE_ID)))
_ACCEPTED: Final = StructOf("AcceptedValue", (("Value", SliceOf(UINT)), ("Origin", _PROPOSAL)))
_CLAIMS: Final = StructOf(
    "NodeClaims", (("Promise", _PROPOSAL), ("Accepted", _PROPOSAL), ("AcceptedVal", _ACCEPTED))
)
_ENTRY: Final = StructOf("entry", (("Token", UINT), ("Peer", UINT), ("Version", UINT), ("Free", UINT)))
RING: Final = StructOf(
    "Ring",
    (("Start", UINT), ("End", UINT), ("Peer", UINT), ("Entries", SliceOf(_ENTRY)), ("Seeds", SliceOf(UINT))),
)
_STATE: Final = StructOf(
    "gossipState",
    (("Now", INT), ("Nicknames", MapOf(UINT, STRING)), ("Paxos", MapOf(_NODE_ID, _CLAIMS)), ("Ring", RING)),
    optional=frozenset({"Paxos", "Ring"}),
)
_RANGE: Final = StructOf("Range", (("Start", UINT), ("End", UINT)))
_RESERVE: Final = StructOf("reserve", (("Start", UINT), ("PrefixLen", UINT), ("Count", UINT), ("Keep", UINT)))
#: Go routers skip the last field, and read an ordinary space request.
_RESERVE_REQUEST: Final = StructOf("Range", (("Start", UINT), ("End", UINT), ("Reserves", SliceOf(_RESERVE))))
#: More than there can be networks.
_MAX_RESERVES: Final = 2048


class UnicastKind(IntEnum):
    """First byte of a unicast."""

    SPACE_REQUEST = 0
    RING_UPDATE = 1
    SPACE_DENIED = 2


@dataclass(frozen=True, slots=True, kw_only=True)
class State:
    """A peer's allocator state. paxos is None for observers; ring is None until the range is divided."""

    now: int
    sender: PeerName
    nicknames: Mapping[PeerName, str] = field(default_factory=dict)
    paxos: Mapping[NodeId, Claims] | None = None
    ring: Ring | None = None


def encode_state(state: State) -> bytes:
    """Payload of gossip and broadcasts, and of ring updates after their first byte."""
    value: dict[str, Any] = {"Now": state.now, "Nicknames": dict(state.nicknames)}
    if state.paxos is not None:
        value["Paxos"] = [
            (_encode_node(node), _encode_claims(claims)) for node, claims in state.paxos.items()
        ]
    if state.ring is not None:
        value["Ring"] = encode_ring(state.ring, state.sender)
    return encode_stream((_STATE, value))


def decode_state(data: bytes) -> State:
    """Decode a peer's state message. Raises RemoteProtocolError."""
    (value,) = decode_stream(data, _STATE)
    ring = value["Ring"]
    paxos = value["Paxos"]
    return State(
        now=value["Now"],
        sender=decode_peer(ring["Peer"]) if ring else PeerName(0),
        nicknames={decode_peer(name): nickname for name, nickname in (value["Nicknames"] or {}).items()},
        paxos=None
        if paxos is None
        else {_decode_node(node): _decode_claims(claims) for node, claims in paxos},
        ring=None if ring is None else decode_ring(ring),
    )


def encode_range(part: Range) -> bytes:
    """Encode the range of a space request or denial."""
    return encode_stream((_RANGE, {"Start": part.start, "End": part.end}))


def decode_range(data: bytes) -> Range:
    """Decode the address range in a unicast. Raises RemoteProtocolError."""
    (value,) = decode_stream(data, _RANGE)
    part = Range(_decode_address(value["Start"]), _decode_address(value["End"]))
    if part.start >= part.end:
        raise RemoteProtocolError(f"space request for the empty range {value}")
    return part


def encode_reserve_request(window: Range, demands: Mapping[Cidr, Demand]) -> bytes:
    """Encode a space request for reserves in these subnets, or else for a part of the window."""
    reserves = [
        {"Start": subnet.address, "PrefixLen": subnet.prefix_len, "Count": demand.size, "Keep": demand.keep}
        for subnet, demand in demands.items()
    ]
    return encode_stream((_RESERVE_REQUEST, {"Start": window.start, "End": window.end, "Reserves": reserves}))


def decode_reserves(data: bytes) -> dict[Cidr, Demand]:
    """Decode the demands in a space request; empty for an ordinary one. Raises RemoteProtocolError."""
    (value,) = decode_stream(data, _RESERVE_REQUEST)
    if len(value["Reserves"]) > _MAX_RESERVES:
        raise RemoteProtocolError(f"request for more than {_MAX_RESERVES} reserves")
    demands = {}
    for reserve in value["Reserves"]:
        subnet = Cidr(_decode_uint32(reserve["Start"]), reserve["PrefixLen"])
        if subnet.prefix_len > Cidr.BITS or not subnet.is_network:
            raise RemoteProtocolError(f"request for a reserve in the invalid subnet {subnet}")
        demands[subnet] = Demand(reserve["Count"], reserve["Keep"])
    return demands


def encode_ring(ring: Ring, sender: PeerName) -> dict[str, Any]:
    return {
        "Start": ring.whole.start,
        "End": ring.whole.end,
        "Peer": sender,
        "Entries": [
            {"Token": entry.token, "Peer": entry.peer, "Version": entry.version, "Free": entry.free}
            for entry in ring.entries
        ],
        "Seeds": list(ring.seeds),
    }


def decode_ring(value: dict[str, Any]) -> Ring:
    whole = Range(_decode_address(value["Start"]), _decode_address(value["End"]))
    entries = [
        Entry(
            token=_decode_address(entry["Token"]),
            peer=decode_peer(entry["Peer"]),
            version=_decode_uint32(entry["Version"]),
            free=_decode_uint32(entry["Free"]),
        )
        for entry in value["Entries"]
    ]
    if whole.start >= whole.end:
        raise RemoteProtocolError(f"ring over the empty range {whole.start}-{whole.end}")
    return Ring(whole, entries, map(decode_peer, value["Seeds"]))


def _encode_node(node: NodeId) -> dict[str, Any]:
    return {"Name": node.name, "UID": node.uid}


def _encode_proposal(proposal: ProposalId) -> dict[str, Any]:
    return {"Round": proposal.round, "Proposer": _encode_node(proposal.proposer)}


def _encode_claims(claims: Claims) -> dict[str, Any]:
    return {
        "Promise": _encode_proposal(claims.promise),
        "Accepted": _encode_proposal(claims.accepted),
        "AcceptedVal": {"Value": sorted(claims.value), "Origin": _encode_proposal(claims.origin)},
    }


def _decode_node(value: dict[str, Any]) -> NodeId:
    return NodeId(decode_peer(value["Name"]), value["UID"])


def _decode_proposal(value: dict[str, Any]) -> ProposalId:
    if value["Round"] >= 1 << 63:
        # No higher round could be encoded. A real election never gets this far.
        raise RemoteProtocolError(f"election round {value['Round']} is too high")
    return ProposalId(value["Round"], _decode_node(value["Proposer"]))


def _decode_claims(value: dict[str, Any]) -> Claims:
    accepted = value["AcceptedVal"]
    return Claims(
        _decode_proposal(value["Promise"]),
        _decode_proposal(value["Accepted"]),
        frozenset(map(decode_peer, accepted["Value"])),
        _decode_proposal(accepted["Origin"]),
    )


def _decode_address(number: int) -> int:
    if number > 1 << 32:
        raise RemoteProtocolError(f"address of more than 32 bits: {number:#x}")
    return number


def _decode_uint32(number: int) -> int:
    if number >= 1 << 32:
        raise RemoteProtocolError(f"ring value of more than 32 bits: {number}")
    return number


class CurrentState:
    """Gossip data that encodes the allocator's state at send time, so merging is a no-op."""

    def __init__(self, encode: Callable[[float], bytes]) -> None:
        self.encode = encode

    def merge(self, other: Self) -> Self:
        return self

    def split(self) -> tuple[Self]:
        return (self,)
