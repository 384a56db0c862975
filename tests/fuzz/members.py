"""Messages on the gossip channel `members`, and the bodies of signed records."""

from __future__ import annotations

from contextlib import suppress
from unittest.mock import Mock

from weave_cli.base.errors import RemoteProtocolError
from weave_cli.base.peer_names import PeerName
from weave_cli.diagnosis.members import describe_joining
from weave_cli.net.host_keys import HostKey
from weave_cli.router.members.channel import Update, decode_update
from weave_cli.router.members.listing import list_members
from weave_cli.router.members.roster import RETENTION_S, Roster

_OURS, _THEIRS = HostKey(bytes(32)), HostKey(b"\1" * 32)
_DIRECTORY = Mock(is_known=bool)


def seeds() -> list[bytes]:
    roster = Roster(_THEIRS, bytes, None)
    roster.describe_self(PeerName(2), "\x1b[2J\ud800", ("192.0.2.2", "2001:db8::2"), 1.0, is_ephemeral=True)
    roster.admit(_OURS.public, "host1", 2.0)
    roster.admit("00" * 32, "not a key", 2.0)
    roster.revoke(["ab" * 32], [PeerName(3)])
    bodies = [text.split(" ", 2)[2].encode() for text in roster.texts()]
    update = Update(records=tuple(roster.texts()), summary=(PeerName(2), roster.digest()))
    return [update.encode(), *bodies, b"\n".join(bodies), b'{"kind": "later"}', b"[" * 900]


def check(data: bytes) -> None:
    """The input is a message, or lines that a member has signed. What is accepted can be stored and shown."""
    try:
        update = decode_update(data)
    except RemoteProtocolError:
        lines = data.split(b"\n")[:8]
        texts = [f"{_THEIRS.public} {_THEIRS.sign(line).hex()} {line.decode('latin-1')}" for line in lines]
    else:
        assert decode_update(update.encode()) == update
        texts = list(update.records)
    roster = Roster(_OURS, bytes, None)
    roster.set_time(2 * RETENTION_S)
    with suppress(RemoteProtocolError):
        roster.merge(texts)
        roster.introduce("cd" * 32, texts)
    restored = Roster(_OURS, bytes, roster.secret)
    restored.merge(roster.texts())
    assert restored.members == roster.members
    assert all(describe_joining(member).isprintable() for member in list_members(roster, _DIRECTORY))
