"""Decides which addresses to dial (docs/protocol/mesh.md#dialing)."""

from __future__ import annotations

import functools
import random
import re
from collections import Counter
from collections.abc import Callable, Collection, Iterable, Mapping, Set
from typing import Final

from weave_cli.base.connection_failures import Failure
from weave_cli.base.host_port import host_of
from weave_cli.base.peer_names import UNKNOWN_PEER, PeerName
from weave_cli.router.mesh.dialling.candidates import Candidate, Candidates, MemberAddresses
from weave_cli.router.mesh.dialling.direct_targets import DirectTargets
from weave_cli.router.mesh.dialling.schedule import DialPlan, Targets
from weave_cli.router.mesh.local_peer import LocalPeer
from weave_cli.router.mesh.peers import Peer, PeerTable
from weave_cli.router.mesh.rate_limit import RateLimiter
from weave_cli.router.mesh.rejections import Rejections
from weave_cli.router.wire.intro import Features

#: Minimum seconds between two evaluations, which read all connections of all peers.
_EVALUATION_GAP_S: Final = 0.1
#: Maximum seconds between two evaluations while dialling is paused.
_MAX_EVALUATION_GAP_S: Final = 2.0

#: Dialling pauses when this many peers are new and a neighbour has this many pending connections.
_JOIN_BURST: Final = 5
_MAX_PAUSE_S: Final = 10.0
#: If the mesh lacks this many connections, dialling also pauses until no peer has joined for a while.
_MASS_JOIN_MISSING: Final = 200
_MASS_JOIN_QUIET_S: Final = 3.0
_MAX_MASS_JOIN_S: Final = 30.0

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
        self,
        local_peer: LocalPeer,
        peers: PeerTable,
        rejections: Rejections,
        *,
        port: int,
        discovery: bool,
        rng: random.Random,
    ) -> None:
        self._local_peer = local_peer
        self._peers = peers
        self._rejections = rejections
        self._discovery = Discovery(peers, port) if discovery else None
        #: Call `refresh` after a change that may make a target due.
        self.schedule = Targets(rng)
        self.direct = DirectTargets(local_peer, peers, self.schedule, port)
        #: The largest known size of the mesh. To a host that is cut off, a large mesh looks like a small one.
        self._peak_size = 1
        #: Unresponsive neighbours. Their other address is dialled, in case only one family is down.
        self.silent: frozenset[PeerName] = frozenset()
        self.candidates = Candidates()
        #: The scheduled addresses that are only candidates.
        self._expected: dict[str, Candidate] = {}
        self.members = MemberAddresses()
        #: The scheduled addresses of absent members.
        self._sought: set[str] = set()
        self._peer_count = 0
        self._last_burst_at = self._mass_join_began_at = self._mass_join_ends_at = float("-inf")
        self._evaluations = RateLimiter(_EVALUATION_GAP_S)

    def expect_hosts(self, count: int) -> None:
        self._peak_size = max(self._peak_size, count)

    def _is_small_mesh(self) -> bool:
        """False for a host that has never met another one, because its mesh may have any size."""
        return self._peak_size > 1 and max(self._peak_size, len(self.direct.texts())) <= _SMALL_MESH

    def list_redial_addresses(self, conn_id: int) -> list[str]:
        """The address that we dialled, or else the direct ones of the host that dialled us."""
        connection = self._local_peer.connection(conn_id)
        if connection is None or not self._is_small_mesh():
            return []
        if connection.outbound:
            return [connection.address]
        identified = self.direct.identify().values()
        return sorted({address for address, name in identified if name == connection.remote})

    def accepts(self, address: str, features: Features) -> bool:
        """Whether the router at this address may join, although it is not in the topology."""
        if address in self.direct.addresses() or self.is_sought(address):
            return True
        candidate = self._expected.get(address)
        return candidate is not None and candidate.matches(features)

    def is_sought(self, address: str) -> bool:
        """Whether an absent member had this address. Any member may be there, so its key decides."""
        return address in self._sought

    def find_expectation(self, address: str) -> Callable[[Features], bool] | None:
        candidate = self._expected.get(address)
        if not (candidate or self.is_sought(address)) or address in self.direct.addresses():
            return None
        if candidate is None or self.is_sought(address):
            return lambda features: not self._is_connected(features.name)

        def is_expected(features: Features) -> bool:
            # A NAT may forward its port to any of the hosts behind it.
            peer = self._peers.get(features.name)
            return candidate.matches(features) or (peer is not None and peer.uid == features.uid)

        return is_expected

    def refresh(self, now: float) -> None:
        """Schedule an evaluation of the targets after a change."""
        self._evaluations.request(now)

    def pause_s(self) -> float:
        """The current pause between two dials; 0 unless a large mesh is forming."""
        return self.schedule.pace.pause_s

    # Evaluation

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
        due = self._list_due(now)
        gap_s = max(_EVALUATION_GAP_S, self.schedule.pace.pause_s / 5)
        self._evaluations.gap_s = min(gap_s, _MAX_EVALUATION_GAP_S)
        error = self._local_peer.limit_error()
        if error is None:
            return due
        for address in due:
            self.schedule.failed(address, Failure(error), now)
        return []

    def _list_due(self, now: float) -> list[str]:
        direct = self.direct.addresses()
        self.direct.give_up_own_addresses()
        named = self.direct.find_peers()
        self.direct.retry_restarted_peers(named, now)
        wanted = self._list_wanted()
        deferred = self._list_deferred(wanted, {peer.name for peer in named.values()}) - direct
        refused = self._list_refused(now)
        self._add_candidates(wanted, direct, refused, now)
        deferred |= {address for address in wanted if host_of(address) in self.candidates.deferred} - direct
        deferred |= self.direct.list_later_addresses()
        members = self._find_members(wanted, direct, refused)
        missing = self._count_missing()
        self.expect_hosts(len(self._peers))
        plan = DialPlan(
            wanted=wanted.keys() | members,
            direct=direct,
            deferred=deferred,
            members=members,
            alternatives=self.members.alternatives,
            kept=refused,
            preferred=self.direct.list_preferred(named),
            urgent=self._list_urgent(wanted, direct),
            fallbacks=self.direct.list_fallbacks(),
            paused_until=self._find_pause(missing, now),
            missing_connections=missing,
        )
        return self.schedule.due(plan, self._is_connected, now)

    def _is_connected(self, name: PeerName) -> bool:
        return self._local_peer.connection_to(name) is not None and name not in self.silent

    def _list_wanted(self) -> dict[str, PeerName]:
        """Map the addresses to dial to the peers expected there; UNKNOWN_PEER for direct targets."""
        wanted = dict.fromkeys(self.direct.unconnected_addresses(), UNKNOWN_PEER)
        if self._discovery:
            us = self._local_peer.peer
            wanted.update(self._discovery.find(self._peers.names - us.linked - {us.name}))
            for connection in filter(None, map(self._local_peer.connection_to, self.silent)):
                if _is_address(connection.other_address):
                    wanted[connection.other_address] = connection.remote
        for connection in self._local_peer.connections:
            wanted.pop(connection.address, None)
        return wanted

    def _list_deferred(self, wanted: Mapping[str, PeerName], named: Collection[PeerName]) -> set[str]:
        """The addresses to delay: a peer with a higher name should dial us, and a `named` one has its own."""
        us = self._local_peer.name
        return {
            address
            for address, remote in wanted.items()
            if (remote > us or remote in named) and remote not in self.silent
        }

    def _list_urgent(self, wanted: Collection[str], direct: Collection[str]) -> set[str]:
        """The addresses to retry often. A discovered one that has never worked is probably behind NAT."""
        if not self._is_small_mesh():
            return set()
        is_alone = not self._local_peer.connections
        return {
            address for address in wanted if is_alone or address in direct or self.schedule.remote_of(address)
        }

    def _list_refused(self, now: float) -> set[str]:
        """The addresses of members that were dropped at their first gossip.

        Such a member is in the topology for a moment with each attempt, which must not end the backoff.
        """
        return {
            address
            for address, names in self.members.names.items()
            if any(self._rejections.is_recent(name, now) for name in names)
        }

    def _find_members(self, wanted: Collection[str], direct: Set[str], refused: Set[str]) -> set[str]:
        """Update the addresses of absent members, and return those that are wanted for no other reason."""
        connections = self._local_peer.connections
        connected = {host_of(connection.address) for connection in connections}
        sought = self.members.list_sought(self._peers.names, is_alone=not connections)
        current = {address for address in sought if host_of(address) not in connected} - direct
        # A member that has responded is an ordinary neighbour, which is redialled if it stalls or is lost.
        former = self._sought - current - direct - {connection.address for connection in connections}
        # A member that has returned is dialled like any new peer, however long it was absent.
        self.schedule.forget(former - refused)
        pending = {address for address in former if address in self.schedule and address not in wanted}
        self._sought = current | pending
        return current.difference(wanted)

    def _add_candidates(
        self, wanted: dict[str, PeerName], direct: Collection[str], refused: Collection[str], now: float
    ) -> None:
        """Add the candidates of unconnected peers to `wanted`, and record who is expected at each."""
        # A silent peer may drop out of the topology while we dial its other address.
        uncertain = self.candidates.behind_nat | self.silent
        expected = {
            address: Candidate(name, self._peers[name].uid)
            for address, name in wanted.items()
            if name in uncertain and name in self._peers and address not in direct
        }
        for address, candidate in self.candidates.addresses.items():
            is_new = address not in wanted and address not in direct
            if is_new and self._local_peer.connection_to(candidate.name) is None:
                wanted[address] = candidate.name
                expected[address] = candidate
        # An address gets another chance when its peer has restarted, or another one is expected there.
        changed = [
            address
            for address, before in self._expected.items()
            if address in wanted and expected.get(address) != before and address not in refused
        ]
        self.schedule.try_now(changed, now)
        pending = {
            address: candidate
            for address, candidate in self._expected.items()
            if address in self.schedule and address not in wanted
        }
        self._expected = pending | expected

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
            self._last_burst_at = now
        if self._peer_count > before and missing >= _MASS_JOIN_MISSING:
            if now >= self._mass_join_ends_at:
                self._mass_join_began_at = now
            self._mass_join_ends_at = now + _MASS_JOIN_QUIET_S
        neighbours = filter(None, map(self._peers.get, self._local_peer.peer.linked))
        is_busy = any(len(peer.linked) - len(peer.established) >= _JOIN_BURST for peer in neighbours)
        joins_until = min(self._mass_join_ends_at, self._mass_join_began_at + _MAX_MASS_JOIN_S)
        return max(joins_until, self._last_burst_at + _MAX_PAUSE_S if is_busy else 0.0)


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
