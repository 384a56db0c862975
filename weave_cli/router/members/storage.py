"""Keeps this host's key, the roster and the invitations in members.json, as part of each commit.

The file has `key` (the seed), `records`, `secret`, `invitations`, the peer `name` that the key belongs to,
and `check`, a digest of the password. `trusted` is for `weave launch --join`: the keys of this mesh, or
none if this host is not a member. `previous` is the file's content for the password before.
`old_check` is the digest of the old password during a change, so that a rollback keeps the key.
`is_dialled` is true if the key was admitted by `weave invite --dial`, and may otherwise be absent.
"""

from __future__ import annotations

import copy
import logging
import os
from collections.abc import Sequence
from pathlib import Path
from typing import Any

from weave_cli.base.errors import RemoteProtocolError
from weave_cli.base.json_values import Json
from weave_cli.base.peer_names import PeerName
from weave_cli.base.secret_files import describe_damage, digest_password, read_secret_file, write_secret_file
from weave_cli.net.host_keys import SEED_SIZE, HostKey
from weave_cli.router.members.invitations import Invitation, Invitations
from weave_cli.router.members.roster import Roster
from weave_cli.store.database import Statement

log = logging.getLogger(__name__)


class MemberFile:
    """Stores this host's key, the roster and the invitations in a file.

    Implements CommitHook. Raises StoreError.
    """

    def __init__(
        self, path: Path, passwords: Sequence[bytes], name: PeerName, nickname: str, now: float
    ) -> None:
        """Load the file, or create a new host key and roster.

        passwords: the current one, and during a password change the old one.
        """
        self._path = path
        self._name = name
        self._passwords = passwords
        self._saved: tuple[int, int] | None = None
        try:
            document = read_secret_file(path, "key")
            # A restored file that others can read is replaced.
            self._on_disk = dict(document) if document and not path.stat().st_mode & 0o077 else {}
            saved, self._previous = _choose_mesh(document, passwords)
            key = HostKey(bytes.fromhex(saved["key"]) if saved else os.urandom(SEED_SIZE))
            self.roster = Roster(key, os.urandom, bytes.fromhex(saved.get("secret", "")) or None)
            self.roster.merge(saved.get("records", ()))
            self.invitations = Invitations(map(_decode_invitation, saved.get("invitations", ())))
        except (ValueError, TypeError, KeyError, RemoteProtocolError) as error:
            raise describe_damage(path) from error
        self.is_dialled = saved.get("is_dialled") is True
        if saved.get("name", name) != name:
            # This may be a copy of another host, which keeps its key and its invitations.
            log.info("the peer name has changed, so this host gets a new key")
            new_key = HostKey(os.urandom(SEED_SIZE))
            self.roster.admit(new_key.public, nickname, now)
            self.roster.key = new_key
            self.invitations = Invitations(())
            self.is_dialled = False

    def write(self, roster: Roster) -> None:
        document = {
            "key": roster.key.seed.hex(),
            "name": self._name,
            "check": digest_password(roster.key.seed.hex(), self._passwords[0]),
            "old_check": digest_password(roster.key.seed.hex(), self._passwords[-1]),
            "secret": (roster.secret or b"").hex(),
            "records": roster.texts(),
            "invitations": [*map(_encode_invitation, self.invitations.all.values())],
            "trusted": sorted(roster.trusted) if roster.is_member else [],
            "previous": self._previous,
            **({"is_dialled": True} if self.is_dialled else {}),
        }
        if document != self._on_disk:  # a restart on a full disk must not block all commits
            write_secret_file(self._path, document)
            self._on_disk = copy.deepcopy(document)

    def before_commit(self) -> Sequence[Statement]:
        roster = self.roster
        if self._saved != (changes := (roster.changes, self.invitations.changes)):
            self.write(roster)
            self._saved = changes
        return ()

    def after_commit(self) -> None:
        pass


def _encode_invitation(invitation: Invitation) -> dict[str, Any]:
    return {
        "digest": invitation.digest,
        "expires": invitation.expires,
        "uses": invitation.uses,
        "used_by": invitation.used_by,
        "dial": invitation.dial,
    }


def _decode_invitation(row: dict[str, Any]) -> Invitation:
    return Invitation(
        digest=row["digest"],
        expires=row["expires"],
        uses=row["uses"],
        used_by=row.get("used_by", []),
        dial=Json(row).get("dial", "").text(),
    )


def _choose_mesh(saved: dict[str, Any], passwords: Sequence[bytes]) -> tuple[dict[str, Any], dict[str, Any]]:
    """Return the state that belongs to these passwords, and the state to keep besides.

    Another password means another mesh, which our revocations would break up. The former state is kept,
    because the password may be a mistake.
    """

    def matches(state: dict[str, Any]) -> bool:
        checks = (state.get("check"), state.get("old_check"))
        return any(digest_password(state.get("key", ""), password) in checks for password in passwords)

    previous = saved.pop("previous", {})
    if "check" not in saved or matches(saved):
        return saved, previous
    if matches(previous):
        return previous, saved
    log.info("the password has changed, so the members of the former mesh no longer count")
    return {}, saved if len(saved["records"]) > 1 else previous
