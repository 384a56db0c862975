"""Derives address allocation, lease, DNS and storage states from the router's report."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from datetime import UTC, datetime
from enum import StrEnum
from typing import Final

from weave_cli.base.durations import describe_duration
from weave_cli.base.escaping import is_plain_word
from weave_cli.router_api.report.reports import (
    Dns,
    DnsEntry,
    Ipam,
    Lease,
    Member,
    NameConflict,
    PauseCode,
    Storage,
)

#: States of connections, in the order in which they are listed.
CONNECTION_STATES: Final = ("established", "pending", "retrying", "failed", "connecting", "waiting")

#: Overlays in which the kernel forwards frames; `wireguard` also encrypts them.
KERNEL_OVERLAYS: Final = ("vxlan", "wireguard")

REVOKED: Final = "this host is no longer a member: run 'weave reset', then join with a new invitation"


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


def describe_pause(code: str) -> str:
    """Describe a PauseCode, which may be an unknown one from a later version."""
    match code:
        case PauseCode.INCOMPLETE_RECORDS:
            return "waiting for another host to connect, because address records were lost"
        case PauseCode.UNCONFIRMED_LEASE:
            return "waiting for the majority to confirm this ephemeral host"
        case PauseCode.INTERRUPTED_MERGE:
            return "waiting for an unreachable host that was merging this mesh with another one"
    return "paused"


def describe_conflict(conflict: NameConflict) -> str:
    """Describe a peer name conflict and its fix."""
    copy = conflict["Copy"]
    original = conflict["Original"]
    return f"{copy} is a copy of {conflict['NickName']} ({original}): run 'weave rejoin' on {copy}"


def describe_storage(storage: Storage) -> str:
    """Describe a storage problem, as in `disk /dev/vda1 is full: cannot write /weavedb/weave.db`."""
    free_mb = storage["FreeBytes"] >> 20
    disk = f"disk {storage['Disk']} has {free_mb} MB left" if free_mb else f"disk {storage['Disk']} is full"
    return f"{disk}: {storage['Error']}" if storage["Error"] else f"{disk}, {storage['File']} is on it"


@dataclass(frozen=True, slots=True, kw_only=True)
class Owner:
    """A peer that owns addresses."""

    name: str
    nickname: str
    size: int
    """Number of addresses."""
    is_reachable: bool


def identify_owner(owner: Owner, owners: Iterable[Owner]) -> str:
    """The argument for `weave rmpeer`: the nickname, or the peer name if that is unsafe or ambiguous.

    Peers choose their nicknames, which may be shell code, an option, or the name of another peer.
    """
    is_shared = any(other.nickname == owner.nickname and other.name != owner.name for other in owners)
    is_safe = is_plain_word(owner.nickname) and ":" not in owner.nickname
    return owner.nickname if is_safe and not is_shared else owner.name


def format_removal(owner: Owner, owners: Iterable[Owner], members: Sequence[Member]) -> str:
    """The command that removes a host for good. `weave rmpeer` would leave a member its access."""
    argument = identify_owner(owner, owners)
    if all(member["Name"] != owner.name for member in members):
        return f"weave rmpeer {argument}"
    namesakes = {member["Name"] for member in members if member["NickName"] == argument}
    return f"weave revoke {argument if namesakes == {owner.name} else owner.name}"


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


def describe_removal(lease: Lease) -> str:
    """When an unreachable ephemeral host is removed."""
    if not lease["HasMajority"]:
        return "it is ephemeral, but is not removed until a majority of hosts is reachable"
    return f"it is ephemeral, and is removed in {describe_duration(max(1, lease['RemainingSeconds']))}"


def list_live_names(dns: Dns) -> Iterator[DnsEntry]:
    """Yield the DNS entries that are not tombstones."""
    return (entry for entry in dns["Entries"] or () if not entry["Tombstone"])


def format_time(unix_s: int) -> str:
    """Format as in RFC 3339, in UTC."""
    return datetime.fromtimestamp(unix_s, UTC).strftime("%Y-%m-%dT%H:%M:%SZ")


def describe_joining(member: Member) -> str:
    how = f"invited by {member['InvitedBy']}" if member["InvitedBy"] else "without an invitation"
    return f"joined {format_time(member['Joined'])}, {how}"
