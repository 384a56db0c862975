"""Gossip channel `members` (docs/protocol/members.md#gossip), which replicates the roster. No I/O."""

from __future__ import annotations

import json
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from typing import Final, Self

from weave_cli.base.errors import RemoteProtocolError
from weave_cli.base.json_values import Json, JsonError
from weave_cli.base.peer_names import PeerName
from weave_cli.router.members.roster import Roster
from weave_cli.router.mesh.gossip import Gossiper

CHANNEL: Final = "members"


@dataclass(frozen=True, slots=True, kw_only=True)
class Update:
    """A message with membership records or their digest.

    Implements GossipData; also the message on a connection to a host that is not in the mesh.

    summary: the sender and the digest of its records. wants_reply: the receiver responds with what the sender
    lacks. accepted: False if the receiver is not a member for the sender.
    """

    records: tuple[str, ...] = ()
    summary: tuple[PeerName, str] | None = None
    wants_reply: bool = False
    accepted: bool = True

    def merge(self, other: Self) -> Self:
        records = tuple(dict.fromkeys(self.records + other.records))
        return type(self)(records=records, summary=other.summary or self.summary)

    def split(self) -> Sequence[Self]:
        return (self,)

    def encode(self, now: float = 0.0) -> bytes:
        fields = {"summary": self.summary, "reply": self.wants_reply, "accepted": self.accepted}
        return json.dumps({"records": self.records, **fields}).encode()


def decode_update(data: bytes) -> Update:
    """Decode a membership update.

    Raises RemoteProtocolError for a malformed message. Unknown keys are ignored.
    """
    try:
        message = Json.parse(data)
        return Update(
            records=message["records"].texts(),
            summary=message.get("summary").read_or(_read_summary, None),
            wants_reply=message["reply"].boolean(),
            accepted=message["accepted"].boolean(),
        )
    except JsonError:
        raise RemoteProtocolError("malformed list of member records") from None


def _read_summary(summary: Json) -> tuple[PeerName, str]:
    name, digest = summary.row(2)
    return PeerName(name.integer()), digest.text()


class MemberChannel(Gossiper):
    """The gossip channel for membership records.

    New records are broadcast. Neighbours compare digests, and exchange all records if those differ.
    """

    def __init__(self, name: PeerName, roster: Roster) -> None:
        self._name = name
        self._roster = roster

    def publish(self, records: Sequence[str]) -> None:
        if records:
            self.channel.broadcast(Update(records=tuple(records)))

    def compare_with(self, neighbours: Iterable[PeerName]) -> None:
        """Make sure that the neighbours have our records: a broadcast may end at a revoked host."""
        data = self._summarize().encode()
        for neighbour in neighbours:
            self.channel.unicast(neighbour, data)

    def on_unicast(self, source: PeerName, data: bytes, now: float) -> None:
        update = decode_update(data)
        if new := self._receive(update):
            self.channel.gossip(new)
        if update.wants_reply and (missing := set(self._roster.texts()).difference(update.records)):
            self.channel.unicast(source, Update(records=tuple(sorted(missing))).encode())

    def on_broadcast(self, source: PeerName, data: bytes, now: float) -> Update | None:
        update = decode_update(data)
        self._receive(update)
        return update

    def on_gossip(self, data: bytes, now: float) -> Update | None:
        return self._receive(decode_update(data))

    def complete_state(self, now: float) -> Update:
        """Return all records for a new neighbour.

        A digest would not do, because the neighbour may have no route for a response yet.
        """
        return Update(records=tuple(self._roster.texts()))

    def periodic_state(self, neighbour: PeerName, now: float) -> Update:
        return self._summarize()

    def _summarize(self) -> Update:
        return Update(summary=(self._name, self._roster.digest()))

    def _receive(self, update: Update) -> Update | None:
        """Merge a received update, and return the records that were new."""
        new = self._roster.merge(update.records)
        received = set(update.records)
        self.publish([record for record in new if record not in received])  # a secret that we have issued
        if update.summary and update.summary[1] != self._roster.digest():
            everything = Update(records=tuple(self._roster.texts()), wants_reply=True)
            self.channel.unicast(update.summary[0], everything.encode())
        return Update(records=tuple(new)) if new else None
