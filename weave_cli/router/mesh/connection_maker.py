"""Decides which addresses to dial (docs/protocol/mesh.md#dialing).

Direct targets are those that the user specified; discovered ones are those that other peers report.
"""

from __future__ import annotations

import functools
import random
import re
from collections import Counter
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from typing import Final

from weave_cli.base.connection_failures import SELF_CONNECTION, Failure
from weave_cli.base.host_port import host_of
from weave_cli.base.names import UNKNOWN_PEER, PeerName
from weave_cli.router.mesh.candidates import FOREIGN_ROUTER, Candidate, Candidates
from weave_cli.router.mesh.dial_schedule import DirectTarget, Targets
from weave_cli.router.mesh.local_peer import LocalConnection, LocalPeer
from weave_cli.router.mesh.peers import Peer, PeerTable
from weave_cli.router.mesh.rate_limit import RateLimiter
from weave_cli.router.wire.intro import Features

#: Minimum seconds between two evaluations, which read all connections of all peers.
_EVALUATION_GAP_S = 0.1

#: Dialling pauses when this many peers are new and a neighbour has this many pending connections.
_JOIN_BURST: Final = 5
_MAX_PAUSE_S: Final = 10.0
#: If the mesh lacks this many connections, dialling also pauses until no peer has joined for a while.
_MASS_JOIN_MISSING: Final = 200
_MASS_JOIN_QUIET_S: Final = 3.0
_MAX_MASS_JOIN_S: Final = 30.0
#: Maximum seconds between two evaluations while dialling is paused.
_MAX_EVALUATION_GAP_S: Final = 2.0

#: Up to this many hosts, lost and silent neighbours are dialled eagerly.
_SMALL_MESH: Final = 10

#: Validates addresses from other peers. IPv6 link-local addresses are excluded, because their zone names an
#: interface of another host.
_is_address: Final = functools.lru_cache(1024)(
    re.compile(r"([0-9A-Za-z.-]{1,253}|\[(?!fe[89ab])[0-9a-f:]{2,39}\]):\d{1,5}", re.ASCII).fullmatch
)


class ConnectionMaker:
    """Chooses the addresses to dial. `port` is the default; without `discovery` only direct targets count."""

    def __init__(
        self, local_peer: LocalPeer, peers: PeerTable, *, port: int, discovery: bool, rng: random.Random
    ) -> None:
        self._local_peer = local_peer
        self._peers = peers
        self._port = port
        self._discovery = Discovery(peers, port) if discovery else None
        #: Call `refresh` after a change that may make a target due.
        self.schedule = Targets(rng)
        self._peer_count = 0
        #: The largest known size of the mesh. To a host that is cut off, a large mesh looks like a small one.
        self._peak_size = 1
        self._grew_at = self._joins_since = self._joins_until = float("-inf")
        self._direct: dict[str, DirectTarget] = {}
        #: The UID of the router last seen at each direct address.
        self._named_uids: dict[str, int] = {}
        self._silent: frozenset[PeerName] = frozenset()
        self._candidates = Candidates()
        #: The scheduled addresses that are only candidates.
        self._expected: dict[str, Candidate] = {}
        self._evaluations = RateLimiter(_EVALUATION_GAP_S)

    def connect(self, targets: Sequence[DirectTarget], *, replace: bool, now: float) -> None:
        """Add direct targets, or replace the current ones with them."""
        if replace:
            self._direct.clear()
        self._direct.update((target.text, target) for target in targets)
        self.schedule.try_now([target.dialled(self._port) for target in targets], now)
        self.refresh(now)

    def retry(self, now: float) -> None:
        """Dial all unconnected direct targets now."""
        self.schedule.try_now(self._direct_addresses(), now)
        self.refresh(now)

    def forget(self, texts: Iterable[str], now: float) -> None:
        """Remove direct targets by the text that the user gave; unknown ones are ignored."""
        for text in texts:
            self._direct.pop(text, None)
        self.refresh(now)

    def update_addresses(self, targets: Iterable[DirectTarget], now: float) -> list[DirectTarget]:
        """Apply newly resolved addresses, and return the direct targets whose addresses changed."""
        changed = []
        for target in targets:
            known = self._direct.get(target.text)
            # Compared as sets, because resolvers vary the order.
            if known is not None and set(known.addresses) != set(target.addresses):
                self._direct[target.text] = target
                changed.append(target)
        if changed:
            self.refresh(now)
        return changed

    def fail_over(self, silent: frozenset[PeerName], now: float) -> None:
        """Dial the other address of these unresponsive neighbours, in case only one family is down."""
        self._silent = silent
        self.refresh(now)

    def expect_hosts(self, count: int) -> None:
        self._peak_size = max(self._peak_size, count)

    def _is_small_mesh(self) -> bool:
        """False for a host that has never met another one, because its mesh may have any size."""
        return self._peak_size > 1 and max(self._peak_size, len(self._direct)) <= _SMALL_MESH

    def list_redial_addresses(self, connection: LocalConnection) -> list[str]:
        """The address that we dialled, or else the direct ones of the host that dialled us."""
        if not self._is_small_mesh():
            return []
        if connection.outbound:
            return [connection.address]
        return sorted(
            {address for address, name in self.identify_targets().values() if name == connection.remote}
        )

    def _list_urgent(self, wanted: Collection[str], direct: Collection[str]) -> set[str]:
        """The addresses to retry often. A discovered one that has never worked is probably behind NAT."""
        if not self._is_small_mesh():
            return set()
        is_alone = not self._local_peer.connections
        return {
            address for address in wanted if is_alone or address in direct or self.schedule.remote_of(address)
        }

    def is_direct(self, address: str) -> bool:
        """Whether the user specified this address, in which case any peer is accepted there."""
        return address in self._direct_addresses()

    def set_candidates(self, candidates: Candidates, now: float) -> None:
        if candidates != self._candidates:
            self._candidates = candidates
            self.refresh(now)

    def accepts(self, address: str, features: Features) -> bool:
        """Whether the router at this address may join, although it is not in the topology."""
        candidate = self._expected.get(address)
        return self.is_direct(address) or (candidate is not None and candidate.matches(features))

    def find_expectation(self, address: str) -> Callable[[Features], bool] | None:
        if (candidate := self._expected.get(address)) is None or self.is_direct(address):
            return None

        def is_expected(features: Features) -> bool:
            # A NAT may forward its port to any of the hosts behind it.
            peer = self._peers.get(features.name)
            return candidate.matches(features) or (peer is not None and peer.uid == features.uid)

        return is_expected

    def dial_failed(self, address: str, failure: Failure, now: float) -> None:
        """Record that an attempt failed before the peer introduced itself."""
        if failure.code in FOREIGN_ROUTER and self.find_expectation(address):
            self.schedule.give_up(address, None, failure)
        self.schedule.failed(address, failure, now)
        self.refresh(now)

    def refused(self, address: str, remote: PeerName, failure: Failure, now: float) -> None:
        """Record that an attempt reached this peer, but the connection was rejected."""
        self.schedule.refused(address, remote, failure, now)
        self.refresh(now)

    def refresh(self, now: float) -> None:
        """Schedule an evaluation of the targets after a change."""
        self._evaluations.request(now)

    def next_wake(self) -> float | None:
        """When `evaluate` must be called at the latest."""
        due = self._evaluations.due
        return self.schedule.next_try if due is None else due

    def evaluate(self, now: float) -> list[str]:
        """Return the addresses to dial now."""
        next_try = self.schedule.next_try
        if next_try is not None and next_try <= now:
            self.refresh(now)
        if not self._evaluations.take(now):
            return []
        direct = self._direct_addresses()
        self._detect_own_addresses(direct)
        wanted = self._list_wanted()
        us = self._local_peer.name
        named = self._find_named_peers(direct)
        self._retry_restarted(named, now)
        # A peer's direct address gets a head start over its discovered ones.
        named_peers = {peer.name for peer in named.values()}
        deferred = {
            address
            for address, remote in wanted.items()
            if (remote > us or remote in named_peers) and remote not in self._silent
        } - direct
        self._add_candidates(wanted, direct, now)
        deferred |= {address for address in wanted if host_of(address) in self._candidates.deferred} - direct
        # Try the first address of a name before the others.
        fallbacks = self._list_fallbacks()
        first_addresses = {target.dialled(self._port) for target in self._direct.values()}
        deferred |= direct - first_addresses - fallbacks.keys()
        missing = self._count_missing()
        self.expect_hosts(len(self._peers))
        self.schedule.urgent = self._list_urgent(wanted, direct)
        due = self.schedule.due(
            wanted,
            direct,
            lambda name: self._local_peer.is_connected_to(name) and name not in self._silent,
            now,
            deferred,
            paused_until=self._find_pause(missing, now),
            missing=missing,
            fallbacks=fallbacks,
            preferred={address for address, peer in named.items() if self._is_detour(peer.name, direct)},
        )
        gap_s = max(_EVALUATION_GAP_S, self.schedule.pace.pause_s / 5)
        self._evaluations.gap_s = min(gap_s, _MAX_EVALUATION_GAP_S)
        error = self._local_peer.limit_error()
        if error is None:
            return due
        for address in due:
            self.schedule.failed(address, Failure(error), now)
        return []

    def _add_candidates(self, wanted: dict[str, PeerName], direct: Collection[str], now: float) -> None:
        """Add the candidates of unconnected peers to `wanted`, and record who is expected at each."""
        # A silent peer may drop out of the topology while we dial its other address.
        uncertain = self._candidates.behind_nat | self._silent
        expected = {
            address: Candidate(name, self._peers[name].uid)
            for address, name in wanted.items()
            if name in uncertain and name in self._peers and address not in direct
        }
        for address, candidate in self._candidates.addresses.items():
            if not (
                address in wanted or address in direct or self._local_peer.is_connected_to(candidate.name)
            ):
                wanted[address] = candidate.name
                expected[address] = candidate
        # An address gets another chance when its peer has restarted, or another one is expected there.
        changed = [
            address
            for address, before in self._expected.items()
            if address in wanted and expected.get(address) != before
        ]
        self.schedule.try_now(changed, now)
        pending = {
            address: candidate
            for address, candidate in self._expected.items()
            if address in self.schedule and address not in wanted
        }
        self._expected = pending | expected

    def _find_named_peers(self, direct: Iterable[str]) -> dict[str, Peer]:
        """The peers of the mesh that were last seen at these addresses."""
        remotes = ((address, self.schedule.remote_of(address)) for address in direct)
        return {
            address: self._peers[name]
            for address, name in remotes
            if name is not None and name in self._peers
        }

    def _retry_restarted(self, named: Mapping[str, Peer], now: float) -> None:
        """Redial once per restart of a peer, so that one that is always rejected is not dialled in a loop."""
        for address, peer in named.items():
            if self._named_uids.get(address, peer.uid) != peer.uid:
                self.schedule.try_soon(address, now)
            self._named_uids[address] = peer.uid

    def _is_detour(self, remote: PeerName, direct: Iterable[str]) -> bool:
        """Whether the peer is connected at an address that neither side specified, and would prefer ours."""
        connection = self._local_peer.connection_to(remote)
        if connection is None or connection.is_named is not False:
            return False
        return host_of(connection.address) not in map(host_of, direct)

    def _list_fallbacks(self) -> dict[str, str]:
        """Map each IPv6 address of a dual-stack name to the name's first IPv4 address."""
        return {
            address: first
            for first, *others in (target.all_dialled(self._port) for target in self._direct.values())
            for address in others
            if address.startswith("[") and not first.startswith("[")
        }

    def pause_s(self) -> float:
        """The current pause between two dials; 0 unless a large mesh is forming."""
        return self.schedule.pace.pause_s

    def _count_missing(self) -> int:
        """Count the pairs of known peers that have no connection."""
        count = len(self._peers)
        return (count * (count - 1) - sum(len(peer.links) for peer in self._peers)) // 2

    def _find_pause(self, missing: int, now: float) -> float:
        """Return the time until which only direct targets are dialled.

        While many hosts join, connections between them can wait. The host that they all dialled must first
        work through its queue, and may share a machine with them.
        """
        before = self._peer_count
        self._peer_count = len(self._peers)
        if self._peer_count - before >= _JOIN_BURST:
            self._grew_at = now
        if self._peer_count > before and missing >= _MASS_JOIN_MISSING:
            if now >= self._joins_until:
                self._joins_since = now
            self._joins_until = now + _MASS_JOIN_QUIET_S
        neighbours = filter(None, map(self._peers.get, self._local_peer.peer.linked))
        is_busy = any(len(peer.linked) - len(peer.established) >= _JOIN_BURST for peer in neighbours)
        joins_until = min(self._joins_until, self._joins_since + _MAX_MASS_JOIN_S)
        return max(joins_until, self._grew_at + _MAX_PAUSE_S if is_busy else 0.0)

    def direct_targets(self) -> tuple[str, ...]:
        """Direct targets as the user gave them, in that order."""
        return tuple(self._direct)

    def identify_targets(self) -> dict[str, tuple[str, PeerName]]:
        inbound = {
            f"{link.address.rpartition(':')[0]}:{self._port}": link.remote
            for link in self._local_peer.connections
            if not link.outbound
        }
        return {
            text: (address, name)
            for text, target in self._direct.items()
            for address in reversed(target.all_dialled(self._port))
            if (name := self.schedule.remote_of(address) or inbound.get(address))
            if name != self._local_peer.name
        }

    def unconnected_targets(self, hosts: Collection[PeerName | str] = ()) -> tuple[str, ...]:
        return tuple(
            target.text
            for target in find_unconnected(self._direct.values(), self._local_peer.connections, self._port)
            if (remote := self._identify(target)) != self._local_peer.name
            if not hosts or any(host in hosts for host in (remote, *map(host_of, target.addresses)))
        )

    def count_hosts(self, texts: Iterable[str]) -> int:
        """Count the other hosts among these direct targets; a host may have several names.

        Targets that have since been forgotten count as one host each, so that a quorum cannot shrink.
        """
        direct = [(text, self._direct.get(text)) for text in texts]
        hosts = {text if target is None else self._identify(target) for text, target in direct}
        return len(hosts - {self._local_peer.name})

    def _detect_own_addresses(self, direct: Iterable[str]) -> None:
        """Stop dialling failing targets that turn out to be this host.

        Behind NAT we may be unable to reach our own public address, but other peers report reaching us.
        """
        failing = {address for address in direct if self.schedule.has_only_failed(address)}
        if not failing:
            return
        links = (link for peer in self._peers for link in peer.links if link.outbound)
        for address in {link.address for link in links if link.remote == self._local_peer.name} & failing:
            self.schedule.give_up(address, self._local_peer.name, SELF_CONNECTION)

    def _identify(self, target: DirectTarget) -> PeerName | str:
        """The name of the peer found at a direct target, or its address if that is unknown."""
        us = self._local_peer.name
        addresses = target.all_dialled(self._port)
        if target.is_this_host and addresses[0].endswith(f":{self._port}"):
            return us
        # A host's name may also resolve to an address that every host has, such as that of Docker's bridge.
        elsewhere = [address for address in addresses if self.schedule.remote_of(address) != us]
        remotes = (self.schedule.remote_of(address) for address in elsewhere)
        known = next((remote for remote in remotes if remote is not None), None)
        if known is not None:
            return known
        return elsewhere[0] if elsewhere else us

    def _list_wanted(self) -> dict[str, PeerName]:
        """Map the addresses to dial to the peers expected there; UNKNOWN_PEER for direct targets."""
        unmet = find_unconnected(self._direct.values(), self._local_peer.connections, self._port)
        wanted = {address: UNKNOWN_PEER for target in unmet for address in target.all_dialled(self._port)}
        if self._discovery:
            us = self._local_peer.peer
            wanted.update(self._discovery.find(self._peers.names - us.linked - {us.name}))
        for connection in filter(None, map(self._local_peer.connection_to, self._silent)):
            if self._discovery and _is_address(connection.other_address):
                wanted[connection.other_address] = connection.remote
        for connection in self._local_peer.connections:
            wanted.pop(connection.address, None)
        return wanted

    def _direct_addresses(self) -> set[str]:
        return {address for target in self._direct.values() for address in target.all_dialled(self._port)}


def find_unconnected(
    direct: Iterable[DirectTarget], connections: Collection[LocalConnection], port: int
) -> Iterator[DirectTarget]:
    """Yield direct targets without a connection. An inbound one counts only if the target has no port."""
    outbound = {connection.address for connection in connections if connection.outbound}
    inbound = {host_of(connection.address) for connection in connections if not connection.outbound}
    for target in direct:
        has_dialled_us = not target.has_port and not inbound.isdisjoint(map(host_of, target.addresses))
        if not has_dialled_us and outbound.isdisjoint(target.all_dialled(port)):
            yield target


class Discovery:
    """Peer addresses as other peers report them.

    The address of an outbound connection is used unchanged. An inbound connection has an ephemeral port, so
    ours is substituted. A full mesh of 200 peers has 40,000 reports, so only changed descriptions are parsed
    again, and only for the requested peers.
    """

    def __init__(self, peers: PeerTable, port: int) -> None:
        self._peers = peers
        self._port = port
        self._parsed: dict[PeerName, tuple[Peer, frozenset[tuple[str, PeerName]]]] = {}
        self._watched: frozenset[PeerName] = frozenset()
        self._reports: Counter[tuple[str, PeerName]] = Counter()

    def find(self, unconnected: Collection[PeerName]) -> list[tuple[str, PeerName]]:
        """Return (address, name) for each reported address of these peers."""
        if not unconnected or not self._watched.issuperset(unconnected):
            self._watched = frozenset(unconnected)
            self._parsed.clear()
            self._reports.clear()
        if not unconnected:
            return []
        for name in self._parsed.keys() - self._peers.names:
            self._withdraw(self._parsed.pop(name)[1])
        for peer in self._peers:
            cached, before = self._parsed.get(peer.name, (None, frozenset[tuple[str, PeerName]]()))
            if cached is not peer:
                reports = self._read_links(peer)
                self._parsed[peer.name] = (peer, reports)
                self._reports.update(sorted(reports - before))
                self._withdraw(before - reports)
        return [report for report in self._reports if report[1] in unconnected and _is_address(report[0])]

    def _read_links(self, peer: Peer) -> frozenset[tuple[str, PeerName]]:
        # Split inline: this runs for every reported link, and `find` validates the result.
        port = f":{self._port}"
        return frozenset(
            [
                (link.address if link.outbound else link.address.rpartition(":")[0] + port, link.remote)
                for link in peer.links
                if link.remote in self._watched
            ]
        )

    def _withdraw(self, reports: Iterable[tuple[str, PeerName]]) -> None:
        for report in reports:
            self._reports[report] -= 1
            if not self._reports[report]:
                del self._reports[report]
