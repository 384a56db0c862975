"""Decides which hosts can be reached, for weaveDNS, discovery and the data path. No I/O; `now` is monotonic.

Each neighbour is in one of these states. A TCP packet returns it to the first, unless it was bypassed.

    heard        its last TCP packet is younger than _LATE_S plus a round trip.
    late         the reply to a keepalive probe is overdue. It gets UDP echo requests for the next _ECHO_S.
    stalled      TCP is silent (failure_detector.py), but echo replies arrive. It still counts as reachable,
                 for up to _STALL_LIMIT_S.
    unreachable  TCP is silent, and echo replies are missing or no longer count. Witnesses are asked about it.
    bypassed     witnesses have heard it for _PROOF_S, and this host has not. The connection is closed.

A neighbour is also late while its connection is delayed, because TCP has backed off at either end.

An unreachable host without a connection stays unreachable until a peer relays for it, or for _RETENTION_S.

Invariant: silence alone closes no connection here, and a busy router is never unreachable, because its kernel
replies to the probes.

An echo reply voids what witnesses have reported so far. If no witness responds, the connection stays until
TCP times out after a minute. A round trip that suddenly grows by more than 0.8 s can make a host unreachable
for a moment. docs/internals/reachability.md gives the reasons for this design.
"""

from __future__ import annotations

import random
from collections.abc import Callable, Iterable, Set
from typing import Final, NamedTuple

from weave_cli.base.peer_names import PeerName
from weave_cli.router.mesh.failure_detector import SILENCE_LIMIT_S, is_silent
from weave_cli.router.mesh.node import MeshNode
from weave_cli.router.mesh.witnesses import Witnesses

#: The interval of checks and echo requests while a neighbour is late.
TICK_S: Final = 0.2
#: The kernel sends a keepalive probe after one second, so by now its acknowledgement is overdue.
_LATE_S: Final = 1.2
#: Echo requests continue for this long, because a congested link will be late again.
_ECHO_S: Final = 30.0
_MAX_ECHOES_PER_TICK: Final = 16
#: With TCP silent for longer, echoes no longer count: what we know of the host's containers is out of date.
_STALL_LIMIT_S: Final = 20.0

_ASK_INTERVAL_S: Final = 0.5
_WITNESSES: Final = 2
#: A witness has heard a host if its last packet is at most this old.
_HEARD_S: Final = 1.5
#: A link is broken if witnesses hear the neighbour for this long, and we do not.
_PROOF_S: Final = 2.5
#: Without echoes, only TCP's retransmissions test the link, and they back off.
_PROOF_WITHOUT_ECHO_S: Final = 25.0
#: A host stays unreachable for this long without a connection, until those of other peers time out too.
_RETENTION_S: Final = 60.0


class Sample(NamedTuple):
    """The state of the connection to a neighbour."""

    name: PeerName
    #: The age of its last TCP packet.
    silence_s: float
    unanswered: int
    #: The minimum, which excludes queues.
    round_trip_s: float
    #: The age of its last UDP echo reply; None if it cannot send any.
    echo_age_s: float | None
    #: TCP at either end waits a long time before its next retransmission.
    is_delayed: bool = False


class Actions(NamedTuple):
    """What to do after a check."""

    #: Send an echo request to these neighbours.
    echo: list[PeerName]
    #: Close the connections to these neighbours, so that other peers relay.
    bypass: list[PeerName]
    #: Check again after this time; None if there is nothing to watch.
    delay_s: float | None


class _Proof(NamedTuple):
    first_at: float
    last_at: float
    witness: PeerName


class Reachability:
    """Combines all evidence into `unreachable`. `read` samples the connections to the given neighbours."""

    def __init__(
        self, node: MeshNode, read: Callable[[Set[PeerName]], Iterable[Sample]], rng: random.Random
    ) -> None:
        self._node = node
        self._read = read
        self._rng = rng
        self.witnesses = Witnesses(self._select_heard, self._on_heard)
        #: The neighbours whose TCP connection is silent, even if echoes arrive.
        self.stalled: set[PeerName] = set()
        #: The neighbours whose connection is delayed, according to the last check.
        self.delayed: set[PeerName] = set()
        self._unreachable_at: dict[PeerName, float] = {}
        self._due: dict[PeerName, float] = {}
        #: When each neighbour was last late; the next one to get an echo request comes first.
        self._late_at: dict[PeerName, float] = {}
        self._proofs: dict[PeerName, _Proof] = {}
        self._checked_at = self._asked_at = float("-inf")

    @property
    def unreachable(self) -> frozenset[PeerName]:
        return frozenset(self._unreachable_at)

    def report_down(self, name: PeerName, now: float) -> None:
        """Record that a host whose router had stopped no longer responds at all."""
        self._unreachable_at[name] = now

    def check(self, now: float) -> Actions:
        self._checked_at = now
        connected = self._node.local_peer.linked
        self._expire(connected, now)
        # The next check is at least a tick away. Reading any earlier would precede the reply to the probe.
        samples = list(self._read({name for name, due in self._due.items() if due <= now + TICK_S}))
        for sample in samples:
            self._assess(sample, now)
        self.delayed = {sample.name for sample in samples if sample.is_delayed}
        self._ask_witnesses(connected, now)
        echo = list(self._late_at)[:_MAX_ECHOES_PER_TICK]
        for name in echo:
            self._late_at[name] = self._late_at.pop(name)
        due = now if echo or self._unreachable_at else min(self._due.values(), default=None)
        bypass = [sample.name for sample in samples if self._is_broken(sample)]
        return Actions(echo, bypass, None if due is None else _choose_delay_s(due - now))

    def _expire(self, connected: Set[PeerName], now: float) -> None:
        if self._due.keys() != connected:
            self.stalled &= connected
            self._due = {name: self._due.get(name, now) for name in connected}
        self._late_at = {n: at for n, at in self._late_at.items() if n in connected and now < at + _ECHO_S}
        self._proofs = {
            n: p for n, p in self._proofs.items() if n in connected and now < p.last_at + _PROOF_S
        }
        for name in self._unreachable_at.keys() - connected:
            # Only a running host can remove the connection from its description.
            is_relayed = not self._node.is_neighbour_of(name) and name in self._node.frame_routes
            if is_relayed or now >= self._unreachable_at[name] + _RETENTION_S:
                del self._unreachable_at[name]

    def _assess(self, sample: Sample, now: float) -> None:
        name = sample.name
        left_s = min(_LATE_S + sample.round_trip_s, SILENCE_LIMIT_S) - sample.silence_s
        if sample.is_delayed:
            left_s = 0  # so that the next check reads it again
        self._due[name] = now + left_s
        if left_s <= 0 and sample.echo_age_s is not None:
            self._late_at[name] = now
        is_stalled = is_silent(sample.silence_s, sample.unanswered)
        has_echo = sample.echo_age_s is not None and sample.echo_age_s < SILENCE_LIMIT_S
        if is_stalled:
            self.stalled.add(name)
        else:
            self.stalled.discard(name)
        if has_echo or not is_stalled:
            self._proofs.pop(name, None)
        if is_stalled and not (has_echo and sample.silence_s < _STALL_LIMIT_S):
            self._unreachable_at[name] = now
        else:
            self._unreachable_at.pop(name, None)

    # Witnesses

    def _is_broken(self, sample: Sample) -> bool:
        needed_s = _PROOF_WITHOUT_ECHO_S if sample.echo_age_s is None else _PROOF_S
        proof = self._proofs.get(sample.name)
        return proof is not None and proof.last_at - proof.first_at >= needed_s

    def _ask_witnesses(self, connected: Set[PeerName], now: float) -> None:
        silent = self._unreachable_at.keys() & connected
        if not silent or now < self._asked_at + _ASK_INTERVAL_S:
            return
        self._asked_at = now
        usable = self._node.local_peer.established - self.stalled
        candidates = [p.name for p in self._node.peers() if p.name in usable and p.established & silent]
        chosen = self._rng.sample(candidates, min(_WITNESSES, len(candidates)))
        for witness in {*chosen, *(proof.witness for proof in self._proofs.values())}:
            self.witnesses.ask(witness, silent)

    def _select_heard(self, names: set[PeerName]) -> list[PeerName]:
        return [sample.name for sample in self._read(names) if sample.silence_s < _HEARD_S]

    def _on_heard(self, witness: PeerName, names: set[PeerName]) -> None:
        now = self._checked_at
        for name in names & self.stalled:
            first_at = self._proofs[name].first_at if name in self._proofs else now
            self._proofs[name] = _Proof(first_at, now, witness)


def _choose_delay_s(due_in_s: float) -> float:
    """Return the time until the next check, which is at most a tick after it is due.

    Among many neighbours, one is always due soon, and waking up costs more than reading them all. So checks
    are two ticks apart where that limit allows it. Even so, they take a fifth of an idle router's CPU time
    with 17 neighbours.
    """
    if due_in_s < TICK_S:
        return max(due_in_s, 0) + TICK_S
    return max(due_in_s, 2 * TICK_S)
