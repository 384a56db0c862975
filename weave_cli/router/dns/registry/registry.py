"""All names of the mesh: the gossip channel `nameserver` (docs/protocol/names.md). No I/O.

One thread changes the registry; `lookup`, `reverse`, `has_entry` and `generation` can be called from others.
"""

from __future__ import annotations

import logging
from collections.abc import Collection, Iterable, Sequence
from dataclasses import dataclass, replace
from typing import Final

from weave_cli.base.connection_failures import CLOCK_SKEW_LIMIT_S, Failure, PeerRejectedError
from weave_cli.base.errors import RemoteProtocolError
from weave_cli.base.names import PeerName
from weave_cli.net.addresses import Cidr, is_address6
from weave_cli.router.dns.registry.ambiguity import without_ambiguous
from weave_cli.router.dns.registry.entries import (
    Entry,
    EntryIndex,
    Identity,
    find_matching,
    find_news,
    is_in_domain,
    merge_entries,
    storage_order,
    without_silent,
)
from weave_cli.router.dns.registry.gossip import NameGossip, decode_message, split_message
from weave_cli.router.dns.registry.known_states import SHORTEST, KnownStates
from weave_cli.router.dns.registry.local_names import LocalNames
from weave_cli.router.dns.registry.pending_entries import KEPT_AFTER_LEAVING_S, PendingEntries
from weave_cli.router.dns.registry.reachability import Subnets, without_unreachable
from weave_cli.router.mesh.gossip import Gossiper, PeerDirectory

_log = logging.getLogger(__name__)

#: Names of the gossip channels. Go routers and earlier releases take no IPv6 on the first one.
CHANNEL: Final = "nameserver"
CHANNEL6: Final = "nameserver6"


#: Tombstones are deleted after this time, by a sweep that runs as often.
TOMBSTONE_LIFE_S: Final = 30 * 60.0

#: Most entries of the mesh. The complete state of fewer entries already takes several messages.
MAX_ENTRIES: Final = 1 << 18

#: Changes are announced again after this time: a peer that did not know us yet dropped the first
#: announcement, and the periodic gossip may be 30 s away.
REPEAT_AFTER_S: Final = 3.0


@dataclass(frozen=True, slots=True, kw_only=True)
class _Received:
    """A message: its entries of known peers, and those that were new."""

    timestamp: int
    entries: list[Entry]
    news: list[Entry]
    has_pending: bool


class NameRegistry(Gossiper):
    """Entries of all peers by identity, and names that stay on this host."""

    def __init__(
        self, *, name: PeerName, domain: str, directory: PeerDirectory, default_subnet: Cidr | None = None
    ) -> None:
        """default_subnet: that of the automatic network."""
        self._us = name
        self._default_subnet = default_subnet
        self.domain = domain if domain.endswith(".") else f"{domain}."
        #: Number of changes. It rises after the change, so whoever reads it before a lookup never treats old
        #: data as current.
        self.generation = 0
        self._directory = directory
        self._entries: dict[Identity, Entry] = {}
        #: Of isolated networks that are on all hosts.
        self._isolated_subnets: tuple[Cidr, ...] = ()
        self._index = EntryIndex()
        self._local = LocalNames()
        #: Our own entries by identity without case.
        self._ours: dict[tuple[str, int, str], Identity] = {}
        self._known_states = KnownStates()
        #: The complete state at a generation, by whether it is that of IPv6.
        self._states: dict[bool, tuple[int, NameGossip]] = {}
        #: For CHANNEL6.
        self.ipv6 = _Ipv6Gossiper(self)
        self._pending = PendingEntries()
        self._silent: frozenset[PeerName] = frozenset()
        self._unrepeated: set[Identity] = set()
        self._repeat_at: float | None = None
        self._sweep_at: float | None = None

    # Lookups

    def entries(self) -> list[Entry]:
        """All entries, including removed ones, in storage order."""
        return sorted([*self._entries.values(), *self._local.entries()], key=storage_order)

    def lookup(self, name: str, subnets: Subnets | None = ()) -> list[int]:
        """The addresses of an absolute name, ignoring case; duplicates are possible.

        Those at peers that do not respond are left out, unless there are no others, and so are those that the
        client cannot reach. subnets: those that it has interfaces in, empty if that is unknown; None for all
        addresses.
        """
        found: Sequence[Entry] = (*self._index.find_name(name), *self._local.index.find_name(name))
        found = without_ambiguous(found, self._find_users, self._us, self._silent)
        if subnets is None:
            return [entry.address for entry in found]
        if subnets:
            # A network of this host only may have the subnet of the automatic one, too. Then nobody knows
            # which of them the client is on.
            local = self._local.subnets() - {self._default_subnet}
            found = [
                entry
                for family in _split_families(found)
                for entry in without_unreachable(
                    family, subnets, local=local, isolated=self._isolated_subnets
                )
            ]
        return [entry.address for entry in without_silent(found, self._silent) or found]

    def _find_users(self, address: int) -> Sequence[Entry]:
        """A network of this host only may reuse addresses of the automatic network without a conflict."""
        shared = self._index.find_address(address)
        if self._default_subnet is not None and address in self._default_subnet.network:
            return shared
        return (*shared, *self._local.index.find_address(address))

    def reverse(self, address: int) -> str | None:
        """The container's own host name if that is known, else its first name, as it was registered.

        Addresses on networks of this host only come first.
        """
        living = self._local.index.find_address(address) or self._index.find_address(address)
        if not living:
            return None
        return next((entry for entry in living if entry.is_hostname), living[0]).hostname

    def has_entry(self, identity: Identity) -> bool:
        """Is that entry known, removed ones of the mesh included?"""
        return identity in self._entries or self._local.has_entry(identity)

    def find_local_subnet(self, container: str, address: int) -> Cidr | None:
        """The subnet of a container's address, if its network exists on this host only."""
        return self._local.find_subnet(container, address)

    # Changes of our own entries

    def add(
        self,
        hostname: str,
        container: str,
        address: int,
        now: float,
        *,
        local_subnet: Cidr | None = None,
        is_hostname: bool = False,
    ) -> None:
        """Register a name with an address; names outside the domain are ignored.

        local_subnet: of the address, if its network exists on this host only. All names of the container for
        that address, also those from `weave dns-add`, then stay on this host.
        is_hostname: it is the container's own host name, which is the answer to reverse look-ups.
        """
        hostname = hostname if hostname.endswith(".") else f"{hostname}."
        if not is_in_domain(hostname, self.domain):
            _log.info("not adding %s: not in the domain %s", hostname, self.domain)
            return
        if local_subnet is not None:
            self._make_local(container, address, local_subnet, now)
        fresh = Entry(
            container_id=container,
            origin=self._us,
            address=address,
            hostname=hostname,
            local_subnet=local_subnet or self._local.find_subnet(container, address),
        )
        if fresh.local_subnet is not None:
            self._local.add(fresh.revived(is_hostname=is_hostname))
            self.generation += 1
            return
        entry = (self._find_twin(fresh) or fresh).revived(is_hostname=is_hostname)
        _log.debug("adding %s", entry)
        self._store([entry], now)
        self._announce([entry], now)

    def remove(
        self,
        *,
        hostname: str | None = None,
        container: str | None = None,
        address: int | None = None,
        now: float,
    ) -> None:
        """Remove our entries that match all filters; None matches everything."""
        if self._local.remove(hostname, container, address):
            self.generation += 1
        self._bury(self._find_ours(hostname, container, address), now)

    def _make_local(self, container: str, address: int, subnet: Cidr, now: float) -> None:
        """Keep the names of an address on this host, and take back those that were announced before."""
        announced = self._find_ours(None, container, address)
        self._bury(announced, now)
        for entry in announced:
            fresh = replace(entry, version=0, local_subnet=subnet)
            self._local.add(fresh.revived(is_hostname=entry.is_hostname))

    def _find_ours(self, hostname: str | None, container: str | None, address: int | None) -> list[Entry]:
        found = find_matching(self._entries.values(), hostname, container, address)
        return [entry for entry in found if entry.origin == self._us and entry.is_alive]

    def _bury(self, entries: Iterable[Entry], now: float) -> None:
        buried = [entry.buried(now) for entry in entries]
        _log.debug("removing %s", buried)
        self._store(buried, now)
        self._announce(buried, now)

    # Methods of Gossiper

    def on_broadcast(
        self, source: PeerName, data: bytes, now: float, *, ipv6: bool = False
    ) -> NameGossip | None:
        """A peer's announcement. What is valid is relayed with its original timestamp."""
        received = self._receive(data, now, ipv6=ipv6)
        return NameGossip(received.entries, received.timestamp) if received.entries else None

    def on_gossip(self, data: bytes, now: float, *, ipv6: bool = False) -> NameGossip | None:
        """A neighbour's state; only what was new is relayed."""
        split = split_message(data) if len(data) >= SHORTEST else None
        if split is not None and self._known_states.has(split[1], self.generation):
            _check_clock(split[0], now)
            return None
        received = self._receive(data, now, ipv6=ipv6)
        if split is not None and not received.has_pending:
            self._known_states.add(split[1], self.generation)
        return NameGossip(received.news) if received.news else None

    def complete_state(self, now: float, *, ipv6: bool = False) -> NameGossip | None:
        """All entries of all peers, including removed ones."""
        state = self._states.get(ipv6)
        if state is None or state[0] != self.generation:
            entries = _split_families(self._entries.values())[ipv6]
            state = self._states[ipv6] = (self.generation, NameGossip(entries))
        return state[1] if state[1].entries else None

    # Topology and time

    def peers_forgotten(self, names: Collection[PeerName], now: float) -> None:
        """Remove the entries of peers that left the topology, unless they return at once."""
        gone = [
            entry for entry in self._entries.values() if entry.origin in names and entry.origin != self._us
        ]
        self._delete(gone)
        self._pending.keep(gone, now, for_s=KEPT_AFTER_LEAVING_S)

    def set_silent(self, names: frozenset[PeerName]) -> None:
        """These peers do not respond; all others do."""
        if names != self._silent:
            self._silent = names
            self.generation += 1

    def set_isolated_subnets(self, subnets: Iterable[Cidr]) -> None:
        """Those of isolated networks that are on all hosts."""
        wanted = tuple(subnets)
        if wanted != self._isolated_subnets:
            self._isolated_subnets = wanted
            self.generation += 1

    def next_wake(self) -> float | None:
        """When to call on_wake, as Unix time; None if nothing is due."""
        moments = (self._repeat_at, self._sweep_at, self._pending.look_at)
        return min((due for due in moments if due is not None), default=None)

    def on_wake(self, now: float) -> None:
        """Repeat recent announcements, add entries of peers that became known, delete old tombstones."""
        if self._repeat_at is not None and now >= self._repeat_at:
            repeated = [self._entries[identity] for identity in self._unrepeated if identity in self._entries]
            self._unrepeated.clear()
            self._repeat_at = None
            self._broadcast(repeated)
        if self._pending.look_at is not None and now >= self._pending.look_at:
            self._add_pending(now)
        if self._sweep_at is not None and now >= self._sweep_at:
            self._sweep(now)

    def set_back(self, by_s: float) -> None:
        if self._repeat_at is not None:
            self._repeat_at -= by_s
        if self._sweep_at is not None:
            self._sweep_at -= by_s
        self._pending.set_back(by_s)

    def _sweep(self, now: float) -> None:
        tombstones = [entry for entry in self._entries.values() if not entry.is_alive]
        old = [entry for entry in tombstones if _is_outlived(entry, now)]
        self._delete(old)
        self._sweep_at = now + TOMBSTONE_LIFE_S if len(old) < len(tombstones) else None

    def _receive(self, data: bytes, now: float, *, ipv6: bool) -> _Received:
        """Apply a message, after correcting what it says about our own entries."""
        timestamp, sent = decode_message(data, ipv6=ipv6)
        _check_clock(timestamp, now)
        origins = {origin for origin in {e.origin for e in sent} if self._directory.is_known(origin)}
        received: list[Entry] = []
        corrected: list[Entry] = []
        for entry in merge_entries(e for e in sent if e.origin in origins).values():
            right = self._set_right(entry, now) if entry.origin == self._us else entry
            received.append(right)
            if right is not entry:
                corrected.append(right)
        news = self._take_in(received, now)
        self._announce(corrected, now)
        pending = [entry for entry in sent if entry.origin not in origins]
        self._pending.keep(pending, now)
        return _Received(
            timestamp=timestamp,
            entries=received,
            news=news,
            has_pending=bool(pending),
        )

    def _take_in(self, received: Iterable[Entry], now: float) -> list[Entry]:
        """Store what is new, and return it."""
        news = [entry for entry in find_news(self._entries, received) if not self._is_swept(entry, now)]
        if len(self._entries) + len(news) > MAX_ENTRIES:
            raise RemoteProtocolError(f"nameserver gossip with {len(news)} new names, too many to keep")
        self._store(news, now)
        return news

    def _add_pending(self, now: float) -> None:
        """Add entries whose peers became known, and relay them as news."""
        met = self._pending.take(self._directory.is_known, now)
        try:
            news = self._take_in(met, now)
        except RemoteProtocolError as error:
            _log.warning("%s", error)
            return
        for gossiper, entries in zip((self, self.ipv6), _split_families(news), strict=True):
            if entries:
                gossiper.channel.gossip(NameGossip(entries))

    def _set_right(self, claimed: Entry, now: float) -> Entry:
        """What others believe about an entry of ours, corrected if it is wrong.

        It comes from an earlier run, or is an echo, which is returned unchanged.
        """
        ours = self._entries.get(claimed.identity)
        if ours is None:
            return claimed.buried(now) if claimed.is_alive else claimed
        is_behind = claimed.version > ours.version
        is_other = claimed.version == ours.version and claimed.tombstone != ours.tombstone
        return ours.asserted_over(claimed) if is_behind or is_other else claimed

    def _is_swept(self, entry: Entry, now: float) -> bool:
        """Whether it is a tombstone that we have deleted, or would delete.

        Peers sweep at different times. If they accepted each other's old tombstones again, none would ever
        disappear.
        """
        return entry.identity not in self._entries and _is_outlived(entry, now)

    def _find_twin(self, fresh: Entry) -> Entry | None:
        """Our entry with the same identity, or with one that differs only in the case of the host name.

        Two that differ only in case crash Go routers, so the first spelling stays.
        """
        exact = self._entries.get(fresh.identity)
        if exact is not None:
            return exact
        twin = self._ours.get(fresh.caseless)
        return None if twin is None else self._entries[twin]

    def _store(self, changed: Iterable[Entry], now: float) -> None:
        changed = [entry for entry in changed if self._entries.get(entry.identity) != entry]
        if not changed:
            return
        for entry in changed:
            self._entries[entry.identity] = entry
            if entry.origin == self._us:
                self._ours.setdefault(entry.caseless, entry.identity)
            if self._sweep_at is None and not entry.is_alive:
                self._sweep_at = now + TOMBSTONE_LIFE_S
        self._index.update(changed)
        self.generation += 1

    def _delete(self, gone: Collection[Entry]) -> None:
        if not gone:
            return
        for entry in gone:
            del self._entries[entry.identity]
            if self._ours.get(entry.caseless) == entry.identity:
                del self._ours[entry.caseless]
        self._index.discard(gone)
        self.generation += 1

    def _announce(self, changed: Collection[Entry], now: float) -> None:
        """Announce changes of our own entries, now and again shortly after."""
        if changed:
            self._broadcast(changed)
            self._unrepeated.update(entry.identity for entry in changed)
            if self._repeat_at is None:
                self._repeat_at = now + REPEAT_AFTER_S

    def _broadcast(self, entries: Collection[Entry]) -> None:
        for gossiper, family in zip((self, self.ipv6), _split_families(entries), strict=True):
            if family:
                gossiper.channel.broadcast(NameGossip(family))


class _Ipv6Gossiper(Gossiper):
    def __init__(self, registry: NameRegistry) -> None:
        self._registry = registry

    def on_broadcast(self, source: PeerName, data: bytes, now: float) -> NameGossip | None:
        return self._registry.on_broadcast(source, data, now, ipv6=True)

    def on_gossip(self, data: bytes, now: float) -> NameGossip | None:
        return self._registry.on_gossip(data, now, ipv6=True)

    def complete_state(self, now: float) -> NameGossip | None:
        return self._registry.complete_state(now, ipv6=True)


def _split_families(entries: Iterable[Entry]) -> tuple[list[Entry], list[Entry]]:
    """Those of IPv4, and those of IPv6."""
    families: tuple[list[Entry], list[Entry]] = ([], [])
    for entry in entries:
        families[is_address6(entry.address)].append(entry)
    return families


def _check_clock(timestamp: int, now: float) -> None:
    """Raise RemoteProtocolError, in the words of Go routers, if the sender's clock differs too much."""
    skew_s = timestamp - int(now)
    if abs(skew_s) > CLOCK_SKEW_LIMIT_S:
        raise PeerRejectedError(Failure.clock_skew(skew_s))


def _is_outlived(entry: Entry, now: float) -> bool:
    return not entry.is_alive and entry.tombstone < now - TOMBSTONE_LIFE_S
