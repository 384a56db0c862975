"""Registers this host's names, exchanges all names by gossip (docs/protocol/names.md), and looks them up.

No I/O. One thread changes the registry; any thread may call the lookups, and read `generation`.
"""

from __future__ import annotations

import logging
from collections import deque
from collections.abc import Collection, Iterable, Sequence
from dataclasses import replace
from typing import Final, NamedTuple

from weave_cli.base.clock import ToUnix, same_time
from weave_cli.base.connection_failures import CLOCK_SKEW_LIMIT_S, Failure, PeerRejectedError
from weave_cli.base.errors import RemoteProtocolError
from weave_cli.base.peer_names import PeerName
from weave_cli.net.addresses import Cidr
from weave_cli.router.dns.registry.entries import (
    EntryIndex,
    Identity,
    NameEntry,
    find_newer,
    is_in_domain,
    merge_entries,
    split_families,
    storage_order,
)
from weave_cli.router.dns.registry.filters import (
    Subnets,
    without_ambiguous,
    without_silent,
    without_unreachable,
)
from weave_cli.router.dns.registry.gossip import (
    MIN_KNOWN_STATE_BYTES,
    PENDING_AFTER_LEAVING_S,
    KnownStates,
    NameGossip,
    PendingEntries,
    decode_digest,
    decode_message,
    encode_digest,
    hash_message,
)
from weave_cli.router.dns.registry.table import LocalNames, SharedNames
from weave_cli.router.mesh.gossip import Gossiper, PeerDirectory
from weave_cli.router.mesh.rate_limit import earliest

_log = logging.getLogger(__name__)

#: The gossip channels. Go routers reject IPv6 addresses on the first one.
CHANNEL: Final = "nameserver"
CHANNEL6: Final = "nameserver6"


#: Tombstones are deleted after this time, by a sweep that runs at the same interval.
TOMBSTONE_LIFE_S: Final = 30 * 60.0

#: Maximum entries in the mesh. A complete state of this size already takes several messages.
MAX_ENTRIES: Final = 1 << 18

#: Changes are announced again after this time, because a peer that did not know us yet dropped the first
#: announcement, and the next periodic gossip may be 30 s away.
REPEAT_AFTER_S: Final = 3.0

#: Time for a host to restart its router, and for its plugin and proxy to register their names again.
RELAUNCH_S: Final = 20.0


class _Received(NamedTuple):
    """A received message: its entries from known peers, and those among them that were new."""

    timestamp: int
    entries: list[NameEntry]
    new_entries: list[NameEntry]
    has_pending: bool


class NameRegistry(Gossiper):
    """The names of all hosts. This host changes its own, and gossip keeps the others up to date."""

    def __init__(
        self,
        *,
        name: PeerName,
        domain: str,
        directory: PeerDirectory,
        default_subnet: Cidr | None = None,
        to_unix: ToUnix = same_time,
    ) -> None:
        """`name` is the local peer's, and `default_subnet` is that of the automatic network."""
        self._us = name
        self._default_subnet = default_subnet
        self._shared = SharedNames(name)
        self._local = LocalNames()
        #: Change counter. It is incremented after the change, so a reader that checks it before a lookup
        #: never mistakes old data for current.
        self.generation = 0
        #: The subnets of isolated networks that span all hosts.
        self._isolated_subnets: tuple[Cidr, ...] = ()
        #: The peers that are currently unresponsive.
        self.silent: frozenset[PeerName] = frozenset()
        self._to_unix = to_unix
        self.domain = domain if domain.endswith(".") else f"{domain}."
        self._directory = directory
        self._known_states = KnownStates()
        #: The cached complete state with its generation, keyed by whether it is the IPv6 one.
        self._states: dict[bool, tuple[int, NameGossip]] = {}
        #: The gossiper for CHANNEL6.
        self.ipv6 = _Ipv6Gossiper(self)
        self._pending = PendingEntries()
        #: The entries of peers that were stopped a moment ago. Their containers may still be running.
        self.departed = EntryIndex()
        self._departures: deque[tuple[float, list[NameEntry]]] = deque()
        self._unrepeated: set[Identity] = set()
        self._repeat_at: float | None = None
        self._sweep_at: float | None = None

    # Lookups

    def entries(self) -> list[NameEntry]:
        """All entries, including tombstones, in storage order."""
        return sorted([*self._shared.entries.values(), *self._local.entries()], key=storage_order)

    def find(self, name: str) -> Sequence[NameEntry]:
        """The live entries of an absolute name, ignoring case."""
        matches = (*self._shared.index.find_name(name), *self._local.index.find_name(name))
        return without_ambiguous(matches, self._find_address_owners, self._us, self.silent)

    def has_descendants(self, name: str) -> bool:
        """Whether there are live entries below an absolute name."""
        return self._shared.index.has_descendants(name) or self._local.index.has_descendants(name)

    def select(self, entries: Sequence[NameEntry], subnets: Subnets) -> list[NameEntry]:
        """Omit entries that the client cannot reach or that are on unresponsive peers, if there are others.

        `subnets` are those of the client's interfaces; empty if unknown.
        """
        families: Sequence[Sequence[NameEntry]] = split_families(entries)
        if subnets:
            # A local network may use the same subnet as the automatic one. It is then impossible to know
            # which of the two the client is on.
            local = self._local.subnets() - {self._default_subnet}
            families = [
                without_unreachable(family, subnets, local=local, isolated=self._isolated_subnets)
                for family in families
            ]
        return [entry for family in families for entry in without_silent(family, self.silent) or family]

    def _find_address_owners(self, address: int) -> Sequence[NameEntry]:
        """Return the entries that compete for an address.

        A local network may reuse addresses of the automatic network without a conflict.
        """
        shared = self._shared.index.find_address(address)
        if self._default_subnet is not None and address in self._default_subnet.network:
            return shared
        return (*shared, *self._local.index.find_address(address))

    def reverse(self, address: int) -> str | None:
        """Return the name for an address: its container's hostname if known, otherwise its first name.

        Local networks come first.
        """
        entries = self._local.index.find_address(address) or self._shared.index.find_address(address)
        live = [entry for entry in entries if not entry.hostname.startswith("*.")]
        if not live:
            return None
        return next((entry for entry in live if entry.is_hostname), live[0]).hostname

    def has_entry(self, identity: Identity) -> bool:
        """Whether the entry is known, live or as a tombstone."""
        return identity in self._shared.entries or self._local.has_entry(identity)

    def find_local_subnet(self, container: str, address: int) -> Cidr | None:
        """The subnet of a container's address, if its network exists only on this host."""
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
        """Register a name for an address; names outside the domain are ignored.

        `local_subnet` is the address's subnet if its network exists only on this host. All of the container's
        names for that address, including those from `weave dns-add`, then stay on this host. `is_hostname`
        marks the container's own hostname, which reverse lookups return.
        """
        hostname = hostname if hostname.endswith(".") else f"{hostname}."
        if not is_in_domain(hostname, self.domain):
            _log.info("not adding %s: not in the domain %s", hostname, self.domain)
            return
        if local_subnet is not None:
            self._make_local(container, address, local_subnet, now)
        new_entry = NameEntry(
            container_id=container,
            origin=self._us,
            address=address,
            hostname=hostname,
            local_subnet=local_subnet or self._local.find_subnet(container, address),
        )
        if new_entry.local_subnet is not None:
            self._local.add(new_entry.revived(is_hostname=is_hostname))
            self.generation += 1
            return
        entry = (self._shared.find_same(new_entry) or new_entry).revived(is_hostname=is_hostname)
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
        self._tombstone(self._shared.find_ours(hostname, container, address), now)

    def _make_local(self, container: str, address: int, subnet: Cidr, now: float) -> None:
        """Keep an address's names on this host, and withdraw those that were already announced."""
        announced = self._shared.find_ours(None, container, address)
        self._tombstone(announced, now)
        for entry in announced:
            new_entry = replace(entry, version=0, local_subnet=subnet)
            self._local.add(new_entry.revived(is_hostname=entry.is_hostname))

    def _tombstone(self, entries: Iterable[NameEntry], now: float) -> None:
        tombstones = [entry.tombstoned(self._to_unix(now)) for entry in entries]
        _log.debug("removing %s", tombstones)
        self._store(tombstones, now)
        self._announce(tombstones, now)

    # Methods of Gossiper

    def on_broadcast(
        self, source: PeerName, data: bytes, now: float, *, ipv6: bool = False
    ) -> NameGossip | None:
        """Apply a peer's announcement, and relay its valid part with the original timestamp."""
        received = self._receive(data, now, ipv6=ipv6)
        return (
            NameGossip(received.entries, received.timestamp, to_unix=self._to_unix)
            if received.entries
            else None
        )

    def on_gossip(self, data: bytes, now: float, *, ipv6: bool = False) -> NameGossip | None:
        """Apply a neighbour's state, and relay only what was new."""
        hashed = hash_message(data) if len(data) >= MIN_KNOWN_STATE_BYTES else None
        if hashed is not None and self._known_states.has(hashed.hash, self.generation):
            _check_clock(hashed.timestamp, self._to_unix(now))
            return None
        received = self._receive(data, now, ipv6=ipv6)
        if hashed is not None and not received.has_pending:
            self._known_states.add(hashed.hash, self.generation)
        return NameGossip(received.new_entries, to_unix=self._to_unix) if received.new_entries else None

    def complete_state(self, now: float, *, ipv6: bool = False) -> NameGossip | None:
        """All entries of all peers, including tombstones."""
        state = self._states.get(ipv6)
        if state is None or state[0] != self.generation:
            entries = split_families(self._shared.entries.values())[ipv6]
            state = self._states[ipv6] = (self.generation, NameGossip(entries, to_unix=self._to_unix))
        return state[1] if state[1].entries else None

    def make_digest(self, now: float, *, ipv6: bool = False) -> bytes | None:
        hashes = self._list_hashes(now, ipv6=ipv6)
        return encode_digest(int(self._to_unix(now)), hashes) if hashes else None

    def knows_digest(self, digest: bytes, now: float, *, ipv6: bool = False) -> bool:
        """Whether the state equals ours, or was received before. Tombstones expire at different times."""
        timestamp, hashes = decode_digest(digest)
        _check_clock(timestamp, self._to_unix(now))
        ours = self._list_hashes(now, ipv6=ipv6)
        return all(part in ours or self._known_states.has(part, self.generation) for part in hashes)

    def _list_hashes(self, now: float, *, ipv6: bool) -> tuple[bytes, ...]:
        state = self.complete_state(now, ipv6=ipv6)
        return () if state is None else state.list_hashes(now)

    # Topology and time

    def set_silent(self, names: frozenset[PeerName]) -> None:
        """Set the peers that are currently unresponsive."""
        if names != self.silent:
            self.silent = names
            self.generation += 1

    def set_isolated_subnets(self, subnets: Iterable[Cidr]) -> None:
        """Set the subnets of isolated networks that span all hosts."""
        wanted = tuple(subnets)
        if wanted != self._isolated_subnets:
            self._isolated_subnets = wanted
            self.generation += 1

    def peers_forgotten(self, names: Collection[PeerName], now: float) -> None:
        """Remove the entries of peers that left the topology, but hold them in case they return soon."""
        removed = [
            entry
            for entry in self._shared.entries.values()
            if entry.origin in names and entry.origin != self._us
        ]
        if stopped := [entry for entry in removed if entry.origin not in self.silent]:
            self.departed.update(stopped)
            self._departures.append((now + RELAUNCH_S, stopped))
        self._delete(removed)
        self._pending.keep(removed, now, for_s=PENDING_AFTER_LEAVING_S)

    def next_wake(self) -> float | None:
        """When to call on_wake; None if nothing is due."""
        departure_ends_at = self._departures[0][0] if self._departures else None
        return earliest(self._repeat_at, self._sweep_at, self._pending.check_at, departure_ends_at)

    def on_wake(self, now: float) -> None:
        """Repeat recent announcements, add entries of peers that became known, delete old tombstones."""
        if self._repeat_at is not None and now >= self._repeat_at:
            repeated = [
                self._shared.entries[identity]
                for identity in self._unrepeated
                if identity in self._shared.entries
            ]
            self._unrepeated.clear()
            self._repeat_at = None
            self._broadcast(repeated)
        if self._pending.check_at is not None and now >= self._pending.check_at:
            self._add_pending(now)
        if self._sweep_at is not None and now >= self._sweep_at:
            self._sweep(now)
        while self._departures and now >= self._departures[0][0]:
            self.departed.discard(self._departures.popleft()[1])
            self.generation += 1

    def _sweep(self, now: float) -> None:
        tombstones = [entry for entry in self._shared.entries.values() if not entry.is_alive]
        old = [entry for entry in tombstones if _is_expired(entry, self._to_unix(now))]
        self._delete(old)
        self._sweep_at = now + TOMBSTONE_LIFE_S if len(old) < len(tombstones) else None

    # Received entries

    def _receive(self, data: bytes, now: float, *, ipv6: bool) -> _Received:
        """Apply a message, after correcting what it claims about our own entries."""
        timestamp, sent = decode_message(data, ipv6=ipv6)
        _check_clock(timestamp, self._to_unix(now))
        origins = {origin for origin in {e.origin for e in sent} if self._directory.is_known(origin)}
        received: list[NameEntry] = []
        corrected: list[NameEntry] = []
        for entry in merge_entries(e for e in sent if e.origin in origins).values():
            entry_state = self._correct(entry, now) if entry.origin == self._us else entry
            received.append(entry_state)
            if entry_state is not entry:
                corrected.append(entry_state)
        new_entries = self._merge(received, now)
        self._announce(corrected, now)
        pending = [entry for entry in sent if entry.origin not in origins]
        self._pending.keep(pending, now)
        return _Received(timestamp, received, new_entries, has_pending=bool(pending))

    def _merge(self, received: Iterable[NameEntry], now: float) -> list[NameEntry]:
        """Store and return the entries that are new."""
        new_entries = [
            entry for entry in find_newer(self._shared.entries, received) if not self._is_swept(entry, now)
        ]
        if len(self._shared.entries) + len(new_entries) > MAX_ENTRIES:
            raise RemoteProtocolError(
                f"nameserver gossip with {len(new_entries)} new names exceeds the size limit"
            )
        self._store(new_entries, now)
        return new_entries

    def _add_pending(self, now: float) -> None:
        """Add the entries whose peers are now known, and gossip those that were new."""
        ready = self._pending.take(self._directory.is_known, now)
        try:
            new_entries = self._merge(ready, now)
        except RemoteProtocolError as error:
            _log.warning("%s", error)
            return
        for gossiper, entries in zip((self, self.ipv6), split_families(new_entries), strict=True):
            if entries:
                gossiper.channel.gossip(NameGossip(entries, to_unix=self._to_unix))

    def _correct(self, claimed: NameEntry, now: float) -> NameEntry:
        """Return another peer's state of one of our entries, corrected if it is wrong.

        A wrong state comes from a previous run. An echo of our own state is returned unchanged.
        """
        ours = self._shared.entries.get(claimed.identity)
        if ours is None:
            return claimed.tombstoned(self._to_unix(now)) if claimed.is_alive else claimed
        is_newer = claimed.version > ours.version
        is_different = claimed.version == ours.version and claimed.tombstone != ours.tombstone
        return ours.superseding(claimed) if is_newer or is_different else claimed

    def _is_swept(self, entry: NameEntry, now: float) -> bool:
        """Whether this is a tombstone that we have deleted, or would delete.

        Peers sweep at different times. If they accepted each other's old tombstones, none would ever
        disappear.
        """
        return entry.identity not in self._shared.entries and _is_expired(entry, self._to_unix(now))

    # Storage and announcements

    def _store(self, entries: Collection[NameEntry], now: float) -> None:
        if self._shared.put(entries):
            self.generation += 1
        if self._sweep_at is None and not all(entry.is_alive for entry in entries):
            self._sweep_at = now + TOMBSTONE_LIFE_S

    def _delete(self, entries: Collection[NameEntry]) -> None:
        if entries:
            self._shared.delete(entries)
            self.generation += 1

    def _announce(self, changed: Collection[NameEntry], now: float) -> None:
        """Announce changes of our own entries, now and again shortly after."""
        if changed:
            self._broadcast(changed)
            self._unrepeated.update(entry.identity for entry in changed)
            if self._repeat_at is None:
                self._repeat_at = now + REPEAT_AFTER_S

    def _broadcast(self, entries: Collection[NameEntry]) -> None:
        for gossiper, family in zip((self, self.ipv6), split_families(entries), strict=True):
            if family:
                gossiper.channel.broadcast(NameGossip(family, to_unix=self._to_unix))


class _Ipv6Gossiper(Gossiper):
    def __init__(self, registry: NameRegistry) -> None:
        self._registry = registry

    def on_broadcast(self, source: PeerName, data: bytes, now: float) -> NameGossip | None:
        return self._registry.on_broadcast(source, data, now, ipv6=True)

    def on_gossip(self, data: bytes, now: float) -> NameGossip | None:
        return self._registry.on_gossip(data, now, ipv6=True)

    def complete_state(self, now: float) -> NameGossip | None:
        return self._registry.complete_state(now, ipv6=True)

    def make_digest(self, now: float) -> bytes | None:
        return self._registry.make_digest(now, ipv6=True)

    def knows_digest(self, digest: bytes, now: float) -> bool:
        return self._registry.knows_digest(digest, now, ipv6=True)


def _check_clock(timestamp: int, unix_time: float) -> None:
    """Reject the sender if its clock differs too much from ours."""
    skew_s = timestamp - int(unix_time)
    if abs(skew_s) > CLOCK_SKEW_LIMIT_S:
        raise PeerRejectedError(Failure.clock_skew(skew_s))


def _is_expired(entry: NameEntry, unix_time: float) -> bool:
    return not entry.is_alive and entry.tombstone < unix_time - TOMBSTONE_LIFE_S
