"""Describes the roster to the user: the members in the report, and what a revocation would do. No I/O."""

from __future__ import annotations

from collections.abc import Mapping, Set
from typing import Final, NamedTuple

from weave_cli.base.errors import RouterError
from weave_cli.base.escaping import escape_line
from weave_cli.base.names import UNKNOWN_PEER, PeerName, format_peer_name
from weave_cli.router.members.roster import Roster
from weave_cli.router.mesh.gossip import PeerDirectory
from weave_cli.router_api.members import RevocationPlan
from weave_cli.router_api.report.reports import Member

#: The number of hex digits of a key that identify it to the user.
_ID_LENGTH: Final = 12


class _Host(NamedTuple):
    """key: empty for Weave Net and earlier versions. name: UNKNOWN_PEER until an invited host connects.

    has_left: also if it is an ephemeral host that was removed.
    """

    key: str
    name: PeerName
    nickname: str
    has_left: bool = False

    @property
    def peer(self) -> str:
        return format_peer_name(self.name) if self.name else ""

    @property
    def label(self) -> str:
        return self.nickname or self.peer or self.key[:_ID_LENGTH]


def list_members(
    roster: Roster, directory: PeerDirectory, present: Set[PeerName] | None = None
) -> list[Member]:
    """The active members, oldest first. present: see `Roster.list_active`."""
    members: list[Member] = []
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
                "IsInMesh": directory.is_known(host.name),
            }
        )
    return sorted(members, key=lambda member: (member["Joined"], bool(member["InvitedBy"]), member["Key"]))


def plan_revocation(
    roster: Roster,
    text: str,
    peers: Mapping[PeerName, str],
    absent: Set[PeerName],
    present: Set[PeerName] | None = None,
) -> tuple[set[str], set[PeerName], RevocationPlan]:
    """Return the keys and peer names to revoke, and the consequences. Raises RouterError.

    text: a nickname, peer name or key ID. peers: the nicknames of the hosts that are in the mesh or own
    addresses. absent: the hosts for which the reclaiming of addresses waits. present: see
    `Roster.list_active`.
    """
    active = roster.list_active(present)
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
        choices = ", ".join(map(format_peer_name, sorted(names)))
        raise RouterError(
            f"several hosts are named {escape_line(text)}; give one of the peer names: {choices}"
        )
    # A host that has lost its state has had several keys. A key ID selects one, if a host claims our name.
    if matches[0].key[:_ID_LENGTH] != text:
        matches += (host for host in hosts if host.name in names)
    keys = {host.key for host in matches} - {""}
    if roster.key.public in keys:
        raise RouterError("a host cannot revoke itself; run this on another host, or 'weave reset' to leave")
    others = [host for host in hosts if host not in matches and not host.has_left]
    plan: RevocationPlan = {
        "host": matches[0].label,
        "peer": format_peer_name(min(names)) if names else "",
        "cutOff": [host.label for host in others if not host.key],
        "invited": [
            host.label
            for host in others
            if any(admission.signer in keys for admission in roster.admissions.get(host.key, ()))
        ],
        "awaited": [host.label for host in others if host.name in absent],
        "isDone": False,
    }
    return keys, names, plan


def _describe(roster: Roster, key: str) -> _Host:
    if profile := roster.profiles.get(key):
        return _Host(key, profile.name, escape_line(profile.nickname))
    admissions = roster.admissions.get(key)
    return _Host(key, UNKNOWN_PEER, escape_line(admissions[0].nickname) if admissions else "")
