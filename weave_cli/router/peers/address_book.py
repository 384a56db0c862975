"""Remembers where neighbours were and which peer each target led to, in a form that can be stored. No I/O."""

from __future__ import annotations

import json
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Final, NamedTuple, Self

from weave_cli.base.host_port import move_port
from weave_cli.base.peer_names import PeerName
from weave_cli.router.mesh.dialling.candidates import Candidate

BOOK_KEY: Final = "address_book"

#: One of them is enough to find the others.
_MAX_NEIGHBOURS: Final = 16
_MAX_ABSENCE_S: Final = 30 * 24 * 3600


class Neighbour(NamedTuple):
    """The last known address and identity of a neighbour.

    is_local: behind the same NAT. expires: Unix time; None while the peer is in the mesh.
    """

    address: str
    uid: int
    name_since: int | None
    is_local: bool = False
    expires: float | None = None


class TargetPeer(NamedTuple):
    """The router that was last seen at a target."""

    name: PeerName
    uid: int
    address: str
    has_left: bool = False


@dataclass(slots=True)
class AddressBook:
    """The remembered neighbours, and the peers that the targets led to.

    has_lost_target: the remaining targets may not lead to all hosts. departed: UIDs of those that left.
    """

    neighbours: dict[PeerName, Neighbour] = field(default_factory=dict)
    targets: dict[str, TargetPeer] = field(default_factory=dict)
    has_lost_target: bool = False
    departed: list[int] = field(default_factory=list)

    @classmethod
    def decode(cls, text: str) -> Self:
        """Decode a stored address book.

        The book is rebuilt from the connections, so a damaged one counts as empty.
        """
        try:
            saved = json.loads(text)
            return cls(
                {PeerName(int(name)): _decode_neighbour(*row) for name, row in saved["neighbours"].items()},
                {target: _decode_target(*row) for target, row in saved["targets"].items()},
                saved["hasLostTarget"],
                [*map(int, saved["departed"])],
            )
        except (ValueError, TypeError, KeyError, AttributeError):
            return cls()

    def encode(self) -> str:
        return json.dumps(
            {
                "neighbours": {name: _encode_neighbour(entry) for name, entry in self.neighbours.items()},
                "targets": {target: _encode_target(peer) for target, peer in self.targets.items()},
                "hasLostTarget": self.has_lost_target,
                "departed": self.departed[-_MAX_NEIGHBOURS:],
            }
        )

    def remember(self, name: PeerName, neighbour: Neighbour) -> None:
        known = self.neighbours.get(name)
        # Without the uplink, nothing shows that a neighbour is behind the same NAT.
        was_local = known is not None and known.is_local and known.address == neighbour.address
        self.neighbours[name] = neighbour._replace(is_local=neighbour.is_local or was_local)

    def move_port(self, old: int, new: int) -> None:
        self.neighbours = {
            name: entry._replace(address=move_port(entry.address, old, new))
            for name, entry in self.neighbours.items()
        }
        self.targets = {
            move_port(text, old, new): target._replace(address=move_port(target.address, old, new))
            for text, target in self.targets.items()
        }

    def expire(self, uids: Mapping[PeerName, int], now: float) -> None:
        """Drop the neighbours that have been absent for too long, or that exceed the limit.

        uids: the UIDs of the peers in the mesh. Beyond the limit, local and present neighbours are preferred.
        """
        kept = []
        for name, entry in self.neighbours.items():
            if name in uids and entry.name_since is not None:
                kept.append((name, entry._replace(uid=uids[name], expires=None)))
            elif (expires := entry.expires or now + _MAX_ABSENCE_S) > now:
                kept.append((name, entry._replace(expires=expires)))
        kept.sort(key=lambda item: (not item[1].is_local, item[0] not in uids and bool(item[1].name_since)))
        self.neighbours = dict(kept[:_MAX_NEIGHBOURS])

    def next_expiry(self) -> float | None:
        return min(filter(None, (entry.expires for entry in self.neighbours.values())), default=None)

    def list_candidates(self) -> dict[str, Candidate]:
        """The neighbours that the targets may not lead to. The first entry for an address wins."""
        return {
            entry.address: Candidate(name, name_since=entry.name_since)
            for name, entry in reversed(self.neighbours.items())
            if entry.is_local or (self.has_lost_target and entry.expires)
        }


def _encode_neighbour(neighbour: Neighbour) -> list[object]:
    return [neighbour.address, neighbour.uid, neighbour.name_since, neighbour.is_local, neighbour.expires]


def _decode_neighbour(
    address: str, uid: int, name_since: int | None, is_local: bool = False, expires: float | None = None
) -> Neighbour:
    return Neighbour(address=address, uid=uid, name_since=name_since, is_local=is_local, expires=expires)


def _encode_target(peer: TargetPeer) -> list[object]:
    return [peer.name, peer.uid, peer.address, peer.has_left]


def _decode_target(name: PeerName, uid: int, address: str, has_left: bool = False) -> TargetPeer:
    return TargetPeer(name=name, uid=uid, address=address, has_left=has_left)
