"""Messages of the gossip channel `leases` (docs/protocol/leases.md)."""

from __future__ import annotations

from dataclasses import dataclass
from enum import IntEnum
from typing import Any, Final

from weave_cli.base.durations import MAX_LEASE_S, MIN_LEASE_S
from weave_cli.base.errors import RemoteProtocolError
from weave_cli.base.peer_names import UNKNOWN_PEER, PeerName
from weave_cli.router.ipam.messages import RING, decode_ring, encode_ring
from weave_cli.router.ipam.ring import Ring
from weave_cli.router.wire.gob_decode import decode_stream
from weave_cli.router.wire.gob_encode import encode_stream
from weave_cli.router.wire.gob_types import BOOL, UINT, SliceOf, StructOf
from weave_cli.router.wire.messages import decode_peer

CHANNEL: Final = "leases"
MAX_ROUND: Final = (1 << 62) - 1

_BALLOT: Final = StructOf("Ballot", (("Round", UINT), ("Proposer", UINT)))
_MESSAGE: Final = StructOf(
    "LeaseMessage",
    (
        *(("Kind", UINT), ("Host", UINT), ("Ballot", _BALLOT), ("Accepted", _BALLOT), ("Stamp", UINT)),
        *(("Seconds", UINT), ("Voters", SliceOf(UINT)), ("Former", SliceOf(UINT)), ("Left", BOOL)),
        *(("Change", RING), ("Ring", RING), ("Flag", BOOL)),
    ),
    optional=frozenset({"Change", "Ring"}),
)


@dataclass(frozen=True, slots=True, order=True)
class Ballot:
    """Orders the proposals for one host's lease."""

    round: int = 0
    proposer: PeerName = UNKNOWN_PEER


@dataclass(frozen=True, slots=True, kw_only=True)
class Lease:
    """The value that the voters of an ephemeral host agree on."""

    seconds: int = 0
    """The lease's duration; 0 once the host is permanent or has left."""
    voters: frozenset[PeerName] = frozenset()
    former: frozenset[PeerName] = frozenset()
    """The previous voters while they are being replaced. Both groups must agree."""
    has_left: bool = False
    change: Ring | None = None
    """Ring entries that give addresses of the host to others. They take effect once the lease is chosen."""


class Kind(IntEnum):
    """The two phases of Paxos, and the response to an outdated ballot."""

    PREPARE = 0
    PROMISE = 1
    ACCEPT = 2
    ACCEPTED = 3
    REJECT = 4


@dataclass(frozen=True, slots=True, kw_only=True)
class Message:
    """A request about the lease of `host`, or a response.

    The last three fields share `Flag` on the wire, because each occurs in other kinds of messages.
    """

    kind: Kind
    host: PeerName
    ballot: Ballot
    lease: Lease = Lease()
    accepted: Ballot = Ballot()
    """The ballot with which the sender accepted `lease`."""
    stamp_ms: int = 0
    """The requester's uptime, which the response repeats."""
    ring: Ring | None = None
    is_forced: bool = False
    """In a request: it comes from `weave rmpeer`, so voters do not wait for the lease to expire."""
    offers_vote: bool = False
    """In ACCEPTED: the sender is permanent, and can become a voter."""
    is_closed: bool = False
    """In a stored record, which has the form of a PROMISE: see `Record.is_closed`."""


def encode_message(message: Message) -> bytes:
    lease = message.lease
    value: dict[str, Any] = {
        "Kind": int(message.kind),
        "Host": message.host,
        "Ballot": {"Round": message.ballot.round, "Proposer": message.ballot.proposer},
        "Accepted": {"Round": message.accepted.round, "Proposer": message.accepted.proposer},
        "Stamp": message.stamp_ms,
        "Seconds": lease.seconds,
        "Voters": sorted(lease.voters),
        "Former": sorted(lease.former),
        "Left": lease.has_left,
        "Flag": message.is_forced or message.offers_vote or message.is_closed,
    }
    for field, ring in (("Change", lease.change), ("Ring", message.ring)):
        if ring is not None and not ring.is_empty:
            value[field] = encode_ring(ring, UNKNOWN_PEER)
    return encode_stream((_MESSAGE, value))


def decode_message(data: bytes) -> Message:
    """Decode a message of the lease protocol. Raises RemoteProtocolError."""
    (value,) = decode_stream(data, _MESSAGE)
    if value["Kind"] > max(Kind):
        raise RemoteProtocolError(f"lease message of unknown kind {value['Kind']}")
    if value["Seconds"] and not MIN_LEASE_S <= value["Seconds"] <= MAX_LEASE_S:
        raise RemoteProtocolError(f"lease of {value['Seconds']} s")
    kind = Kind(value["Kind"])
    return Message(
        kind=kind,
        host=decode_peer(value["Host"]),
        ballot=_decode_ballot(value["Ballot"]),
        accepted=_decode_ballot(value["Accepted"]),
        stamp_ms=value["Stamp"],
        lease=Lease(
            seconds=value["Seconds"],
            voters=frozenset(map(decode_peer, value["Voters"])),
            former=frozenset(map(decode_peer, value["Former"])),
            has_left=value["Left"],
            change=_decode_entries(value["Change"]),
        ),
        ring=_decode_entries(value["Ring"]),
        is_forced=value["Flag"] and kind in (Kind.PREPARE, Kind.ACCEPT),
        offers_vote=value["Flag"] and kind is Kind.ACCEPTED,
        is_closed=value["Flag"] and kind is Kind.PROMISE,
    )


def _decode_ballot(value: dict[str, Any]) -> Ballot:
    if value["Round"] > MAX_ROUND:
        raise RemoteProtocolError(f"lease round {value['Round']} is too high")
    return Ballot(value["Round"], decode_peer(value["Proposer"]))


def _decode_entries(value: dict[str, Any] | None) -> Ring | None:
    if value is None or not value["Entries"]:
        return None
    ring = decode_ring(value)
    ring.check()
    return ring
