"""The part of the router's report about address allocation, and the states that follow from it. No I/O."""

from __future__ import annotations

from collections import Counter
from dataclasses import dataclass
from enum import StrEnum
from typing import NotRequired, TypedDict


class Paxos(TypedDict):
    """The pending election for dividing the range."""

    Elector: bool
    KnownNodes: int
    Quorum: int


class RingEntry(TypedDict):
    """A range of addresses and its owner."""

    Token: str
    Size: int
    Peer: str
    Nickname: str
    IsKnownPeer: bool
    Version: int


class PendingCidr(TypedDict):
    """An address in a pending claim, in the Go router's format."""

    Addr: str
    PrefixLen: int


class PendingClaim(TypedDict):
    """A claim that waits for the ring or for another peer."""

    Ident: str
    CIDR: PendingCidr


class Lease(TypedDict):
    """An ephemeral host."""

    Name: str
    Seconds: int
    """The value of its `--ephemeral`."""
    RemainingSeconds: int
    """The time until its removal, unless it is heard from."""
    HasMajority: bool
    """Whether enough hosts are reachable to remove it or, if it is this host, to keep it."""


class PauseCode(StrEnum):
    """Why address requests wait although addresses may be free. The values are part of the API."""

    INCOMPLETE_RECORDS = "incomplete-records"
    UNCONFIRMED_LEASE = "unconfirmed-lease"
    INTERRUPTED_MERGE = "interrupted-merge"


class Reserve(TypedDict):
    """This host's free addresses on one network. Below `Minimum`, it requests more."""

    Network: str
    Subnet: str
    Free: int
    Minimum: int
    IsRefilling: bool


class Ipam(TypedDict):
    """The allocator's part of a report."""

    Paxos: Paxos | None
    Range: str
    RangeNumIPs: int
    ActiveIPs: int
    DefaultSubnet: str
    Entries: list[RingEntry] | None
    PendingClaims: list[PendingClaim] | None
    PendingAllocates: list[str] | None
    Refusal: NotRequired[str]
    """Why this host allocates no addresses."""
    HasLapsed: NotRequired[bool]
    """Whether allocation is refused because this ephemeral host has lost contact with the majority."""
    Pause: NotRequired[str]
    """A PauseCode. Never present together with Refusal."""
    Leases: NotRequired[list[Lease]]
    Reserves: NotRequired[list[Reserve]]


class RingState(StrEnum):
    """Progress of dividing the address range."""

    IDLE = "idle"
    PRIMING = "priming"
    AWAITING_CONSENSUS = "awaiting-consensus"
    WAITING = "waiting"
    """A request is waiting for an address: none is free, or allocation is paused."""
    UNREACHABLE = "unreachable"
    """The whole range belongs to peers that cannot be reached."""
    READY = "ready"


def find_ring_state(ipam: Ipam) -> RingState:
    """Return the first state that applies."""
    entries = ipam["Entries"] or []
    if entries:
        if not any(entry["IsKnownPeer"] and entry["Size"] for entry in entries):
            return RingState.UNREACHABLE
        return RingState.WAITING if ipam["PendingAllocates"] else RingState.READY
    if paxos := ipam["Paxos"]:
        return RingState.AWAITING_CONSENSUS if paxos["Elector"] else RingState.PRIMING
    return RingState.IDLE


@dataclass(frozen=True, slots=True, kw_only=True)
class Owner:
    """A peer that owns addresses."""

    name: str
    nickname: str
    size: int
    """Number of addresses."""
    is_reachable: bool


def list_owners(ipam: Ipam, own_name: str) -> list[Owner]:
    """List the peers that own addresses: this host first, then by name."""
    owned: Counter[str] = Counter()
    entry_of = {}
    for entry in ipam["Entries"] or ():
        owned[entry["Peer"]] += entry["Size"]
        entry_of[entry["Peer"]] = entry
    return [
        Owner(
            name=name,
            nickname=entry_of[name]["Nickname"],
            size=owned[name],
            is_reachable=entry_of[name]["IsKnownPeer"],
        )
        for name in sorted(owned, key=lambda name: (name != own_name, name))
    ]


def find_lease(ipam: Ipam | None, name: str) -> Lease | None:
    """The lease of the peer with this name; None unless it is ephemeral."""
    return next((lease for lease in (ipam.get("Leases", ()) if ipam else ()) if lease["Name"] == name), None)
