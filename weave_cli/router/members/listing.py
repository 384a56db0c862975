"""Describes the roster to the user: the members in the report, and what a revocation would do. No I/O."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Set
from typing import Final, NamedTuple

from weave_cli.base.errors import RouterError
from weave_cli.base.escaping import escape_line
from weave_cli.base.peer_names import UNKNOWN_PEER, PeerName, format_peer_name
from weave_cli.net.join_advice import RESET_COST
from weave_cli.router.members.roster import Roster
from weave_cli.router.mesh.gossip import PeerDirectory
from weave_cli.router.mesh.peers import Peer
from weave_cli.router_api.members import RevocationPlan
from weave_cli.router_api.report.mesh import Member

#: The number of hex digits of a key that identify it to the user.
_ID_LENGTH: Final = 12


class _Host(NamedTuple):
    """A host in the list of members."""

    #: Empty for Weave Net.
    key: str
    #: UNKNOWN_PEER until an invited host connects.
    name: PeerName
    nickname: str
    #: Also true for an ephemeral host that was removed.
    has_left: bool = False

    @property
    def peer(self) -> str:
        return format_peer_name(self.name) if self.name else ""

    @property
    def label(self) -> str:
        return self.nickname or self.peer or self.key[:_ID_LENGTH]


def list_members(
    roster: Roster,
    directory: PeerDirectory,
    present: Set[PeerName] | None = None,
    connected: Set[str] = frozenset(),
) -> list[Member]:
    """The active members, oldest first. present: see `Roster.list_active`. connected: neighbours' keys."""
    members: list[Member] = []
    replaced = _list_replaced(roster, connected)
    for host in (_describe(roster, key) for key in roster.list_active(present)):
        admission = min(roster.admissions.get(host.key, ()), key=lambda record: record.time, default=None)
        profile = roster.profiles.get(host.key)
        members.append(
            {
                "Key": host.key[:_ID_LENGTH],
                "Name": host.peer,
                "NickName": host.nickname,
                "Joined": admission.time if admission else profile.since if profile else 0,
                "InvitedBy": _describe(roster, admission.signer).label if admission else "",
                "IsInMesh": directory.is_known(host.name) and host.key not in replaced,
            }
        )
    return sorted(members, key=lambda member: (member["Joined"], bool(member["InvitedBy"]), member["Key"]))


def plan_revocation(
    roster: Roster,
    text: str,
    peers: Mapping[PeerName, str],
    absent: Set[PeerName],
    present: Set[PeerName] | None = None,
    *,
    connected: Set[str] = frozenset(),
    responding: Iterable[Peer] = (),
) -> tuple[set[str], set[PeerName], RevocationPlan]:
    """Return the keys and peer names to revoke, and the consequences. Raises RouterError.

    text: a nickname, peer name or key ID. peers: the nicknames of the hosts that are in the mesh or own
    addresses. absent: the hosts for which the reclaiming of addresses waits. present: see
    `Roster.list_active`. connected: the neighbours' keys. responding: the peers that respond, ours first.
    """
    active = roster.list_active(present)
    replaced = _list_replaced(roster, connected)
    hosts = [_describe(roster, key)._replace(has_left=key not in active) for key in sorted(roster.members)]
    revoked = {name for revocation in roster.revocations for name in revocation.names}
    keyless = peers.keys() - {host.name for host in hosts if not host.has_left} - revoked - {UNKNOWN_PEER}
    hosts += (_Host("", name, escape_line(peers[name])) for name in sorted(keyless))
    matches = [host for host in hosts if text and text in (host.nickname, host.peer, host.key[:_ID_LENGTH])]
    matches = [host for host in matches if not host.has_left] or matches
    names = {host.name for host in matches} - {UNKNOWN_PEER}
    if not matches:
        raise RouterError(f"no member is named {escape_line(text)}; see 'weave status members'")
    if len(names) > 1:
        responding_names = {peer.name for peer in responding}
        choices = ", ".join(
            f"{format_peer_name(name)} ({'connected' if name in responding_names else 'absent'})"
            for name in sorted(names)
        )
        raise RouterError(
            f"several hosts are named {escape_line(text)}; give one of the peer names: {choices}"
        )
    # A host that has lost its state has had several keys. A key ID selects one, if a host claims our name.
    label = matches[0].label
    namesakes = [host for host in hosts if host.name in names and host not in matches]
    successors = [host.label for host in namesakes if not host.has_left and host.key not in replaced]
    if successors:  # the name and its addresses belong to the new key
        names = set()
        label = f"{label} (former key {', '.join(host.key[:_ID_LENGTH] for host in matches)})"
    elif matches[0].key[:_ID_LENGTH] != text:
        matches += namesakes
    if aliases := sorted({host.label for host in matches} - {matches[0].label}):
        label = f"{label} (also named {', '.join(aliases)})"
    keys = {host.key for host in matches} - {""}
    if roster.key.public in keys:
        raise RouterError(
            f"a host cannot revoke itself: run this on another host. {RESET_COST} To leave, run 'weave reset'"
        )
    others = [host for host in hosts if host not in matches and not host.has_left]
    current = [host for host in hosts if host not in matches and host.key not in replaced]
    reached = _find_reached(list(responding), names | keyless)
    to_inform = active - {roster.key.public}
    plan: RevocationPlan = {
        "host": label,
        "peer": format_peer_name(min(names)) if names else "",
        "cutOff": [host.label for host in others if not host.key],
        "invited": [
            host.label
            for host in others
            if any(admission.signer in keys for admission in roster.admissions.get(host.key, ()))
        ],
        "awaited": [host.label for host in current if not host.has_left and host.name in absent],
        "unreached": sorted(
            host.label for host in current if host.key in to_inform and host.name not in reached
        ),
        "lockedOut": sorted(
            host.label for host in current if host.has_left and not roster.profiles[host.key].has_left
        ),
        "successors": successors,
        "isDone": False,
    }
    return keys, names, plan


def _list_replaced(roster: Roster, connected: Set[str]) -> set[str]:
    """The keys whose peer name another member uses now: a host that is reset keeps its name, but not its key.

    Only neighbours prove their keys. For other hosts, the latest key counts.
    """
    profiles = [profile for key, profile in roster.profiles.items() if key in roster.members]
    profiles.sort(
        key=lambda p: (p.signer == roster.key.public, p.signer in connected, not p.has_left, p.since)
    )
    current = {profile.name: profile.signer for profile in profiles}
    return {profile.signer for profile in profiles}.difference(current.values())


def _find_reached(peers: list[Peer], expelled: Set[PeerName]) -> set[PeerName]:
    """The peers that the first one reaches once the expelled ones no longer relay."""
    remaining = {peer.name: peer for peer in peers[1:] if peer.name not in expelled}
    reached = peers[:1]
    for peer in reached:
        reached += [remaining.pop(name) for name in peer.linked if name in remaining]
    return {peer.name for peer in reached}


def _describe(roster: Roster, key: str) -> _Host:
    if profile := roster.profiles.get(key):
        return _Host(key, profile.name, escape_line(profile.nickname))
    admissions = roster.admissions.get(key)
    return _Host(key, UNKNOWN_PEER, escape_line(admissions[0].nickname) if admissions else "")
