"""Keeps hosts connected where targets and discovery do not: behind one NAT, and after a target has left."""

from __future__ import annotations

import logging
from collections.abc import Callable, Collection, Set
from dataclasses import replace
from typing import Final

from weave_cli.base.host_port import host_of, join_host_port
from weave_cli.base.peer_names import PeerName
from weave_cli.router.context import RouterContext
from weave_cli.router.mesh.rate_limit import RateLimiter
from weave_cli.router.mesh.whereabouts import Whereabouts
from weave_cli.router.peers.address_book import BOOK_KEY, AddressBook, Neighbour, TargetPeer
from weave_cli.router.peers.configured_peers import ConfiguredPeers
from weave_cli.router.peers.nat import NatDetector

log = logging.getLogger(__name__)

#: A review reads all connections of all peers.
_GAP_PER_PAIR_S: Final = 0.003
#: An inviter that has left may come back, and cannot dial hosts behind NAT.
_RETURN_S: Final = 3600.0


class PeerFinder:
    """Supplies the mesh node with candidates. Call `settle` after each event."""

    def __init__(
        self, context: RouterContext, targets: ConfiguredPeers, is_invited: Callable[[], bool]
    ) -> None:
        """Create the finder and its gossip channel.

        is_invited: whether this host joined with a token, so that the user did not choose its target.
        """
        self._context = context
        self._node = node = context.node
        self._targets = targets
        self._is_invited = is_invited
        self.channel = Whereabouts(context.uid, lambda: node.map_uids().values())
        self.nat = NatDetector(node, self.channel, context.options)
        self._stored = context.store.find_text(BOOK_KEY) or AddressBook().encode()
        self._book = AddressBook.decode(self._stored)
        if not context.resumes and self._book.targets.keys().isdisjoint(context.options.peers):
            # Launched with other peers, or with none. The host that all others dial has none, and without a
            # password it must still admit them. It dials none of them, because it may be meant to be alone.
            is_dialled = not (context.options.peers or context.options.password_file)
            kept = self._book.neighbours if is_dialled else {}
            self._book = AddressBook({name: entry._replace(is_local=False) for name, entry in kept.items()})
        self.channel.recall_departures(self._book.departed)
        self._reviews = RateLimiter(0.0)
        self._seen: object = None
        self._revoked: Set[PeerName] = frozenset()
        self._is_stopped = False

    def find_peer(self, text: str) -> PeerName | None:
        """The peer that was last seen at this target, also before a restart."""
        return self._book.targets[text].name if text in self._book.targets else None

    def set_revoked(self, names: Set[PeerName]) -> None:
        if names != self._revoked:
            self._revoked = names
            self._seen = None

    def list_departed(self) -> set[str]:
        """The addresses of the targets whose hosts have left the mesh."""
        return {target.address for target in self._book.targets.values() if target.has_left}

    def list_remembered(self) -> set[tuple[PeerName, str]]:
        """The remembered neighbours, with their IP addresses."""
        return {(name, host_of(entry.address)) for name, entry in self._book.neighbours.items()}

    def forget(self, texts: Collection[str]) -> None:
        """Drop what is known about these hosts, which the user has just connected or forgotten."""
        book = self._book
        hosts = {*map(host_of, texts)}
        hosts |= {host_of(book.targets.pop(text).address) for text in book.targets.keys() & texts}
        book.neighbours = {
            name: entry for name, entry in book.neighbours.items() if host_of(entry.address) not in hosts
        }
        self._seen = None

    def stop(self) -> None:
        self._is_stopped = True

    def settle(self) -> None:
        now = self._context.clock()
        state = (self._node.topology_changes, self.channel.changes, self._node.direct.texts())
        if state != self._seen:
            self._seen = state
            self._reviews.request(now)
        if self._reviews.take(now) and not self._is_stopped:
            self._review(now)

    def next_wake(self) -> float | None:
        is_idle = self._seen is None or self._is_stopped
        return None if is_idle else self._reviews.due or self._find_expiry()

    def on_wake(self, now: float) -> None:
        if (expiry := self._find_expiry()) is not None and expiry <= now:
            self._reviews.request(now)

    def _find_expiry(self) -> float | None:
        """The address book is stored, so its times are Unix time."""
        expiry = self._book.next_expiry()
        return None if expiry is None else expiry - self._context.to_unix(0)

    def _review(self, now: float) -> None:
        book = self._book
        uids = self._node.map_uids()
        self._reviews.gap_s = _GAP_PER_PAIR_S * len(uids) ** 2 / 2
        self.nat.update()
        candidates = self.nat.list_candidates()
        self._review_neighbours(candidates.addresses)
        self._review_targets(now)
        book.expire(uids, self._context.to_unix(now))
        if self._context.options.discovery:
            candidates = replace(candidates, addresses={**book.list_candidates(), **candidates.addresses})
        self._node.set_candidates(candidates, now)
        if (text := book.encode()) != self._stored:
            self._stored = text
            self._context.store.save_text(BOOK_KEY, text)

    def _review_neighbours(self, local_addresses: Collection[str]) -> None:
        book = self._book
        for link in self._node.connections():
            # Without NameSince, a host that was reset and launched alone would be pulled back in.
            if (
                link.established
                and link.name_since is not None
                and not self.channel.has_left(link.remote_uid)
            ):
                port = self._context.options.port
                address = link.address if link.outbound else join_host_port(host_of(link.address), port)
                neighbour = Neighbour(address, link.remote_uid, link.name_since, address in local_addresses)
                book.remember(link.remote, neighbour)
        book.neighbours = {
            name: entry
            for name, entry in book.neighbours.items()
            if not self.channel.has_left(entry.uid) and name not in self._revoked
        }

    def _review_targets(self, now: float) -> None:
        book = self._book
        wanted = set(self._targets.wanted())
        for text, (address, name) in self._node.direct.identify().items():
            if (uid := self._node.uid_of(name)) and (
                text not in book.targets or book.targets[text].uid != uid
            ):
                book.targets[text] = TargetPeer(name, uid, address)
        for text, target in list(book.targets.items()):
            if text not in wanted:
                del book.targets[text]
                # It was revoked, or removed as an ephemeral host.
                if target.name not in self._node.local_peer.linked and self._is_invited():
                    book.neighbours.pop(target.name, None)
                    book.has_lost_target = True
            elif self.channel.has_left(target.uid) and not target.has_left:
                self._handle_departure(text, target, now)

    def _handle_departure(self, text: str, target: TargetPeer, now: float) -> None:
        """Record that a target's host has left the mesh.

        A target that the user chose stays: its host may be launched again without peers.
        """
        log.info("peer %s has left the mesh", text)
        book = self._book
        book.has_lost_target = True
        book.departed.append(target.uid)
        if self._context.options.discovery and self._is_invited():
            del book.targets[text]
            book.neighbours[target.name] = Neighbour(
                target.address, 0, None, expires=self._context.to_unix(now) + _RETURN_S
            )
            self._targets.forget([text])
        else:
            book.targets[text] = target._replace(has_left=True)
