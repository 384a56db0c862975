"""States that have to be derived from the numbers in a report."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from enum import StrEnum
from typing import Final

from weave_cli.base.escaping import is_plain_word
from weave_cli.router_api.report.reports import Dns, DnsEntry, Ipam, LocalConnection, NameConflict, Router

#: States of connections, in the order in which they are listed.
CONNECTION_STATES: Final = ("established", "pending", "retrying", "failed", "connecting", "waiting")

#: Overlays by which the kernel carries frames; `wireguard` encrypts them.
KERNEL_OVERLAYS: Final = ("vxlan", "wireguard")

#: Why an address of the router's own host is not dialled again; the Go routers' words. It is no fault: people
#: give all hosts the same list of peers.
OURSELF: Final = "cannot connect to ourself"

#: The end of a live connection's Info. A nickname may contain anything, brackets and line breaks included.
_WHO: Final = re.compile(r"((?:[0-9a-f]{2}:){5}[0-9a-f]{2})\((.*)\)\Z", re.DOTALL)


class RingState(StrEnum):
    """Progress of dividing the address range."""

    IDLE = "idle"
    PRIMING = "priming"
    AWAITING_CONSENSUS = "awaiting-consensus"
    WAITING = "waiting"
    """Somebody waits for an address, but none is free."""
    UNREACHABLE = "unreachable"
    """The whole range belongs to peers that cannot be reached."""
    READY = "ready"


def find_ring_state(ipam: Ipam) -> RingState:
    """The first state that applies."""
    entries = ipam["Entries"] or []
    if entries:
        if not any(entry["IsKnownPeer"] and entry["Size"] for entry in entries):
            return RingState.UNREACHABLE
        return RingState.WAITING if ipam["PendingAllocates"] else RingState.READY
    if paxos := ipam["Paxos"]:
        return RingState.AWAITING_CONSENSUS if paxos["Elector"] else RingState.PRIMING
    return RingState.IDLE


def describe_conflict(conflict: NameConflict) -> str:
    """Who has whose name, and what to do."""
    copy, original = conflict["Copy"], conflict["Original"]
    return f"{copy} is a copy of {conflict['NickName']} ({original}): run 'weave rejoin' on {copy}"


@dataclass(frozen=True, slots=True, kw_only=True)
class Owner:
    """A peer that owns addresses."""

    name: str
    nickname: str
    size: int
    """Number of addresses."""
    is_reachable: bool


def find_detour(attributes: Mapping[str, str | int | bool]) -> tuple[str, str] | None:
    """The kernel's overlay that a connection does not use, and why; None if there is nothing to say."""
    found = ((name, str(attributes[name])) for name in KERNEL_OVERLAYS if attributes.get(name))
    return next(found, None)


def identify_owner(owner: Owner, owners: Iterable[Owner]) -> str:
    """The argument for `weave rmpeer`: the nickname, or the peer name if that is unsafe or ambiguous.

    Peers choose their nicknames, which may be shell code, an option, or the name of another peer.
    """
    is_shared = any(other.nickname == owner.nickname and other.name != owner.name for other in owners)
    is_safe = is_plain_word(owner.nickname) and ":" not in owner.nickname
    return owner.nickname if is_safe and not is_shared else owner.name


def is_ourself(info: str) -> bool:
    """Does a connection's Info say that its address is one of the router's own host?"""
    return info.startswith(OURSELF)


def find_remote(info: str) -> tuple[str, str] | None:
    """Name and nickname of the peer of a connection, from its Info; None if it has no peer yet."""
    found = _WHO.search(info)
    return (found[1], found[2]) if found else None


def find_live_connections(router: Router) -> dict[str, LocalConnection]:
    """Our connections by peer name; if there are several to a peer, the established one."""
    found: dict[str, LocalConnection] = {}
    for one in router["Connections"]:
        remote = find_remote(one["Info"]) if one["State"] in ("established", "pending") else None
        if remote and (remote[0] not in found or one["State"] == "established"):
            found[remote[0]] = one
    return found


def may_be_blocked(connections: Sequence[LocalConnection]) -> bool:
    """Might a firewall be why hosts are not connected, or frames take the slow way?"""
    others = [one for one in connections if not is_ourself(one["Info"])]
    return not others or any(
        one["State"] != "established" or "heartbeats" in str(find_detour(one["Attrs"] or {}))
        for one in others
    )


def list_owners(ipam: Ipam, own_name: str) -> list[Owner]:
    """This host first, then by name."""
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


def living_names(dns: Dns) -> Iterator[DnsEntry]:
    """Names without a tombstone."""
    return (entry for entry in dns["Entries"] or () if not entry["Tombstone"])
