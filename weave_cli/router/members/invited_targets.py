"""Finds the targets that an invitation has added, and that end with the revocation of their host. No I/O.

The host's own addresses do not identify them: it may be dialled at a public address that is on none of its
devices, or by a name that no longer resolves.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping

from weave_cli.base.peer_names import PeerName
from weave_cli.router.members.invitations import Invitation
from weave_cli.router.members.roster import Roster
from weave_cli.store.formats import infer_invited

#: Returns the peer that was last seen at a target; None if none was since the user last gave that target.
FindPeer = Callable[[str], PeerName | None]


def recall_dialled(roster: Roster, invitations: Iterable[Invitation], find_peer: FindPeer) -> dict[str, str]:
    """Map the targets from `weave invite --dial` to host keys, if the database lacks that."""
    dialled = [(each.dial, key) for each in invitations if each.dial for key in each.used_by]
    names = {key: profile.name for key, profile in roster.profiles.items()}
    return infer_invited(dialled, names, find_peer)


def match_inviter(roster: Roster, target: str, find_peer: FindPeer) -> dict[str, str]:
    """Map the target from `weave launch --join` to the inviter's key, if it has last led to the inviter."""
    name = find_peer(target)
    for admission in roster.admissions.get(roster.key.public, ()):
        if name is not None and name == _find_name(roster, admission.signer):
            return {target: admission.signer}
    return {}


def list_revoked_targets(roster: Roster, keys: Mapping[str, str], find_peer: FindPeer) -> list[str]:
    """The targets whose keys were revoked, unless a member is there now, such as the reinstalled host."""
    revoked = [target for target, key in keys.items() if not roster.accepts(key)]
    return [target for target in revoked if find_peer(target) not in roster.list_names(None)]


def _find_name(roster: Roster, key: str) -> PeerName | None:
    return roster.profiles[key].name if key in roster.profiles else None
