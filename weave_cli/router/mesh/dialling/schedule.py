"""Known addresses, and when to dial each of them next (docs/protocol/mesh.md#dialing).

No I/O. connection_maker.py passes a `DialPlan` to `due`, and the node reports the result of each attempt.
Failures back off, and only a few addresses are dialled at a time (pace.py). An address is redundant
while its peer is connected through another one, and responds: dialling it would create a second connection.

    state        when                                               next state
    (unknown)    the plan wants it                                  WAITING
    WAITING      its time has come (never after `give_up`)          ATTEMPTING
                 it is not wanted, or redundant and not preferred   SUSPENDED
    SUSPENDED    neither of these holds any more                    WAITING
    ATTEMPTING   `connected`                                        CONNECTED
                 `failed` or `refused`                              WAITING, for a growing interval
    CONNECTED    `ended`                                            WAITING; due at once if it was stable

Instead of being suspended, an address that is not wanted is forgotten, unless the user specified it or
the plan keeps it.
"""

from __future__ import annotations

import enum
import random
from collections.abc import Callable, Collection, Iterable, Mapping
from dataclasses import dataclass, field
from typing import Final

from weave_cli.base.backoff import Backoff
from weave_cli.base.connection_failures import DIAL_FAILURES, PASSWORD_FAILURES, Failure, FailureCode
from weave_cli.base.host_port import split_host_port
from weave_cli.base.peer_names import PeerName
from weave_cli.router.mesh.dialling.pace import DialPace

#: Each wait is 0.5 to 1.5 times the interval, also at the maxima below.
FIRST_INTERVAL_S: Final = 2.0
#: Go routers wait up to six minutes, which is too long for a host that has just come back.
MAX_INTERVAL_S: Final = 60.0
INTERVAL_GROWTH: Final = 1.5
#: Maximum interval from the second refusal on, since an operator is probably changing the password, or
#: admitting this host.
MAX_PASSWORD_INTERVAL_S: Final = 10.0
_REFUSED: Final = PASSWORD_FAILURES | {FailureCode.UNKNOWN_ADDRESS}
#: Maximum interval while two meshes merge, since each step of that needs another attempt.
MAX_MERGE_INTERVAL_S: Final = 10.0
#: Maximum interval while one of the two hosts must rejoin. `weave rejoin` waits a minute for a connection.
MAX_REJOIN_INTERVAL_S: Final = 20.0
_MUST_REJOIN: Final = (FailureCode.ADDRESS_CONFLICT, FailureCode.PEER_MUST_REJOIN)
#: Maximum interval for an urgent address at which no router responds. With jitter, and the last seconds of an
#: attempt in which the kernel sends nothing, a link that has returned is found within 11 s.
MAX_URGENT_INTERVAL_S: Final = 5.0

#: Head start of the preferred family if its attempt has failed; the "Connection Attempt Delay" of RFC 8305.
FALLBACK_DELAY_S: Final = 0.25
#: The head start while that attempt is pending. A busy router takes longer to introduce itself, and a single
#: IPv6 connection lowers the MTU of the whole mesh.
PENDING_FALLBACK_DELAY_S: Final = 3.0

#: After discovery, the peer with the lower name waits one to two times this long before dialling.
DEFERRAL_S: Final = 2.0
#: The deferral doubles at this many deferred addresses, as peers in a large mesh have many to dial.
_DEFERRAL_DOUBLES_AT: Final = 20

#: An absent member is first dialled after this time, so that a target can connect first. Its alternative and
#: IPv6 addresses wait twice as long, because the first connection stays.
MEMBER_DEFERRAL_S: Final = 2.0

#: The retry interval is reset after a connection that lasted this long.
STABLE_AFTER_S: Final = 20.0
#: The interval then stays short for this long, which covers most outages, such as a Docker restart.
FAST_RETRY_S: Final = 60.0


@dataclass(frozen=True, slots=True)
class DirectTarget:
    """A peer as the user specified it (`host` or `host:port`), with its resolved `ip` or `ip:port`.

    IPv6 addresses have brackets in both forms. Without a port, ours is used, and the peer is not dialled
    while its host is connected to us, as it may listen on another port. `others` are the name's remaining
    addresses, which are tried until one connects.
    """

    text: str
    address: str
    others: tuple[str, ...] = ()
    is_this_host: bool = False
    """All addresses belong to this host."""

    @property
    def addresses(self) -> tuple[str, ...]:
        return (self.address, *self.others)

    @property
    def has_port(self) -> bool:
        return bool(split_host_port(self.address)[1])

    def dialled(self, our_port: int) -> str:
        """The first address, with its own port or ours."""
        return self.all_dialled(our_port)[0]

    def all_dialled(self, our_port: int) -> tuple[str, ...]:
        return (
            self.addresses if self.has_port else tuple(f"{address}:{our_port}" for address in self.addresses)
        )


@dataclass(frozen=True, slots=True, kw_only=True)
class TargetStatus:
    """An address without a connection.

    `state` is `waiting` (no attempt has failed yet), `failed` (waiting after an error), `connecting`, or
    `retrying` (an attempt after an error). `next_try` is a time in the two waiting states; None means
    never. `since` is when the address was last connected, or else when it was added.
    """

    address: str
    state: str
    failure: Failure | None
    next_try: float | None
    since: float = field(default=0.0, compare=False)


@dataclass(frozen=True, slots=True, kw_only=True)
class DialPlan:
    """The addresses that should have a connection now, and the rules for some of them."""

    wanted: Collection[str] = ()
    #: All addresses that the user specified, wanted or not. Only these are dialled before `paused_until`.
    direct: Collection[str] = ()
    #: Their first attempt waits, mostly for the peer to dial us. Otherwise each pair would connect twice.
    deferred: Collection[str] = ()
    #: Wanted only because an absent member had them. Another mesh may be there now, so there is no hurry.
    members: Collection[str] = ()
    #: Those of them that yield to the address of the member's last connection, such as one in a VPN.
    alternatives: Collection[str] = ()
    #: They keep their retry interval while they are not wanted.
    kept: Collection[str] = ()
    #: Dialled even while redundant, to replace a connection at a discovered address.
    preferred: Collection[str] = ()
    #: Retried often, however long they have been unreachable.
    urgent: Collection[str] = ()
    #: Maps a name's IPv6 address to its IPv4 one. The former is dialled shortly after each attempt at the
    #: latter. Unlike RFC 8305, this prefers IPv4, so that a mesh keeps its MTU when names get AAAA records.
    fallbacks: Mapping[str, str] = field(default_factory=dict)
    paused_until: float = 0.0
    #: The pairs of known peers without a connection. Many of them slow the pace.
    missing_connections: int = 0


class _State(enum.Enum):
    WAITING = enum.auto()
    ATTEMPTING = enum.auto()
    CONNECTED = enum.auto()
    SUSPENDED = enum.auto()


@dataclass(slots=True, eq=False)
class _Target:
    """The dial state of one address."""

    address: str
    #: None for never.
    next_try: float | None
    since: float
    state: _State = _State.WAITING
    backoff: Backoff = field(
        default_factory=lambda: Backoff(FIRST_INTERVAL_S, MAX_INTERVAL_S, INTERVAL_GROWTH)
    )
    tried_at: float = 0.0
    lost_at: float | None = None
    error: Failure | None = None
    given_up: bool = False
    #: Set once the TCP connection of the current attempt is accepted.
    round_trip_s: float | None = None
    #: The peer last seen at the address.
    remote: PeerName | None = None
    #: Its last connection was stable but never carried frames, so it must not replace one that does.
    is_unusable: bool = False
    #: Dialled although its peer is connected, in order to replace that connection.
    is_replacement: bool = False

    @property
    def is_active(self) -> bool:
        return self.state in (_State.WAITING, _State.ATTEMPTING) and not self.given_up

    @property
    def is_idle(self) -> bool:
        return self.state in (_State.WAITING, _State.SUSPENDED)


class Targets:
    """The dial state of all current and recent targets."""

    def __init__(self, rng: random.Random) -> None:
        self._rng = rng
        self._targets: dict[str, _Target] = {}
        #: When `due` must be called at the latest; None for never.
        self.next_try: float | None = None
        self.pace = DialPace(rng)
        #: At the last `due`: how many addresses were to be dialled and had not failed.
        self.untried = 0
        self._plan = DialPlan()
        self._fallbacks: dict[_Target, _Target] = {}

    def due(self, plan: DialPlan, is_connected: Callable[[PeerName], bool], now: float) -> list[str]:
        """Adopt the plan. Return the addresses to dial now, and mark them as being dialled."""
        has_fewer_deferred = len(plan.deferred) < len(self._plan.deferred)
        self._plan = plan
        for address in sorted(set(plan.wanted) - self._targets.keys()):
            next_try = now + self._choose_first_wait(address)
            self._targets[address] = _Target(address, next_try=next_try, since=now)
        for target in [target for target in self._targets.values() if target.is_idle]:
            self._update_idle(target, is_connected, now)
        self.untried = sum(
            target.is_active and target.error is None and target.address not in plan.members
            for target in self._targets.values()
        )
        self.pace.update(len(plan.wanted), plan.missing_connections, now)
        if has_fewer_deferred:
            self._defer_again(now)
        return self._begin_attempts(self._list_tries(), now)

    def _choose_first_wait(self, address: str) -> float:
        if address in self._plan.members:
            is_second_choice = address.startswith("[") or address in self._plan.alternatives
            return 2 * MEMBER_DEFERRAL_S if is_second_choice else MEMBER_DEFERRAL_S
        if address in self._plan.deferred:
            deferral_s = DEFERRAL_S * (1 + len(self._plan.deferred) / _DEFERRAL_DOUBLES_AT)
            return self._rng.uniform(deferral_s, 2 * deferral_s)
        return 0

    def _update_idle(self, target: _Target, is_connected: Callable[[PeerName], bool], now: float) -> None:
        if target.state is _State.SUSPENDED:  # its host was connected through another address
            target.since = now
        if target.address in self._plan.wanted:
            is_redundant = target.remote is not None and is_connected(target.remote)
            is_preferred = target.address in self._plan.preferred and not target.is_unusable
            target.is_replacement = is_redundant and is_preferred
            target.state = _State.SUSPENDED if is_redundant and not is_preferred else _State.WAITING
        elif target.address in self._plan.direct or target.address in self._plan.kept:
            target.state = _State.SUSPENDED
        else:
            del self._targets[target.address]

    def _defer_again(self, now: float) -> None:
        """Extend the deferral: one deferred peer has dialled us, so the rest are probably just busy."""
        for target in filter(None, map(self._targets.get, self._plan.deferred)):
            if target.error is None and target.next_try is not None:
                target.next_try = max(target.next_try, now + DEFERRAL_S + self.pace.pause_s)

    def _list_tries(self) -> dict[_Target, float]:
        """When each waiting target may be dialled. A fallback follows its active IPv4 address."""
        paused_until = max(self._plan.paused_until, self.pace.paused_until)
        tries = {
            target: max(target.next_try, 0 if target.address in self._plan.direct else paused_until)
            for target in self._targets.values()
            if target.state is _State.WAITING and target.next_try is not None
        }
        self._fallbacks = {
            self._targets[address]: self._targets[first]
            for address, first in self._plan.fallbacks.items()
            if address in self._targets and first in self._targets and self._targets[first].is_active
        }
        for fallback, first in self._fallbacks.items():
            if fallback in tries and first.tried_at > fallback.tried_at:
                is_pending = first.state is _State.ATTEMPTING
                delay_s = PENDING_FALLBACK_DELAY_S if is_pending else FALLBACK_DELAY_S
                tries[fallback] = first.tried_at + delay_s
            else:
                tries.pop(fallback, None)
        return tries

    def _begin_attempts(self, tries: dict[_Target, float], now: float) -> list[str]:
        """Start the attempts that are due; `tries` says when each waiting target may be dialled."""
        due = [target for target, at in tries.items() if at <= now]
        # Shuffled, or all routers would dial the same one first.
        self._rng.shuffle(due)
        due.sort(key=lambda target: target.next_try or 0.0)
        dialled = due[: max(0, self.pace.max_concurrent - len(self._list_attempts(now)))]
        for target in dialled:
            target.state = _State.ATTEMPTING
            target.tried_at = now
            target.round_trip_s = None
            del tries[target]
            self.pace.began(now)
        for fallback, first in self._fallbacks.items():
            if first in dialled and fallback.state is _State.WAITING and not fallback.given_up:
                tries[fallback] = now + FALLBACK_DELAY_S
        later = self._list_attempts(now) if len(dialled) < len(due) else tries.values()
        self.next_try = min(later, default=None)
        return sorted(target.address for target in dialled)

    def _list_attempts(self, now: float) -> list[float]:
        """Return the expiry time of each attempt that counts against the concurrency limit."""
        ends = (
            # A router that has failed before may hang, and must not delay the others on every attempt.
            target.tried_at
            + self.pace.attempt_timeout_s(is_accepted=target.round_trip_s is not None and not target.error)
            for target in self._targets.values()
            if target.state is _State.ATTEMPTING
        )
        return [at for at in ends if at > now]

    def __contains__(self, address: str) -> bool:
        return address in self._targets

    def accepted(self, address: str, round_trip_s: float) -> None:
        """Record that the host accepted our TCP connection."""
        if target := self._targets.get(address):
            target.round_trip_s = round_trip_s

    def try_now(self, addresses: Iterable[str], now: float) -> None:
        """Retry these addresses now, even if given up: the user asked, or another peer is expected there."""
        for address in addresses:
            target = self._targets.get(address)
            if target is not None and target.is_idle:
                target.next_try = now
                target.backoff.reset()
                target.given_up = target.is_unusable = False

    def forget(self, addresses: Iterable[str]) -> None:
        """Treat these addresses as new if they are wanted again, unless they are in use."""
        for address in addresses:
            if (target := self._targets.get(address)) and target.is_idle:
                del self._targets[address]

    def try_soon(self, address: str, now: float) -> None:
        """Skip the rest of the retry interval, because the peer last seen at this address has restarted."""
        target = self._targets.get(address)
        if target is not None and target.is_idle and not target.given_up:
            target.next_try = now

    def give_up(self, address: str, remote: PeerName | None, failure: Failure) -> None:
        """Stop dialling an address until `try_now`, or until it is forgotten.

        `remote` is our own name if the address leads to this router, and otherwise None.
        """
        if target := self._targets.get(address):
            target.given_up = True
            target.error = failure
            target.remote = remote
            target.next_try = None

    def has_only_failed(self, address: str) -> bool:
        """Whether every attempt has failed before a peer introduced itself."""
        target = self._targets.get(address)
        if target is None or target.given_up:
            return False
        return target.error is not None and target.remote is None

    def remote_of(self, address: str) -> PeerName | None:
        """The peer last seen at the address."""
        target = self._targets.get(address)
        return None if target is None else target.remote

    def failed(self, address: str, failure: Failure, now: float) -> None:
        """Record a failed attempt and back off, unless the address is connected, as during a redial."""
        if (target := self._targets.get(address)) and target.state is not _State.CONNECTED:
            if target.error is not None:
                target.round_trip_s = None  # a host that accepts and hangs must not extend pauses forever
            self._measure(target, now)
            self._back_off(target, failure, now)

    def connected(self, address: str, remote: PeerName, now: float) -> None:
        """Record that the attempt became a connection to this peer."""
        if target := self._targets.get(address):
            self._measure(target, now)
            target.state = _State.CONNECTED
            target.error = None
            target.given_up = False
            target.remote = remote

    def refused(self, address: str, remote: PeerName, failure: Failure, now: float) -> None:
        """Record that the attempt reached this peer, but the connection was rejected."""
        if (target := self._targets.get(address)) and target.state is not _State.CONNECTED:
            target.remote = remote
            self._back_off(target, failure, now)

    def ended(self, address: str, failure: Failure, now: float, *, was_established: bool = True) -> None:
        """Record the end of a connection. A stable one is redialled immediately."""
        target = self._targets.get(address)
        if target is None:
            return
        target.since = now
        was_stable = now - target.tried_at > STABLE_AFTER_S
        target.is_unusable = was_stable and not was_established
        if was_stable and not target.given_up:
            target.state = _State.WAITING
            target.error = failure
            target.next_try = target.lost_at = now
            target.backoff.reset()
        else:
            self._back_off(target, failure, now)

    def _measure(self, target: _Target, now: float) -> None:
        if target.round_trip_s is None:
            self.pace.unreached()
        else:
            self.pace.responded(now - target.tried_at, target.round_trip_s, now)

    def _back_off(self, target: _Target, failure: Failure, now: float) -> None:
        target.state = _State.WAITING
        target.error = failure
        if target.given_up:
            target.next_try = None
            return
        backoff = target.backoff
        if failure.is_merging:
            backoff.shorten(MAX_MERGE_INTERVAL_S)
        if failure.code in _MUST_REJOIN:
            backoff.shorten(MAX_REJOIN_INTERVAL_S)
        is_urgent = target.address in self._plan.urgent and not target.is_replacement
        if is_urgent and failure.code in DIAL_FAILURES:
            backoff.shorten(MAX_URGENT_INTERVAL_S)
        target.next_try = now + backoff.delay_s / 2 + self._rng.uniform(0, backoff.delay_s)
        if target.lost_at is None or now - target.lost_at > FAST_RETRY_S:
            is_changing = failure.code in _REFUSED and target.address not in self._plan.members
            backoff.max_s = MAX_PASSWORD_INTERVAL_S if is_changing else MAX_INTERVAL_S
            backoff.grow()

    def statuses(self) -> tuple[TargetStatus, ...]:
        """Targets that are waiting or being dialled, for `weave status connections`."""
        return tuple(
            TargetStatus(
                address=target.address,
                state=_describe_state(target),
                failure=target.error,
                since=target.since,
                next_try=target.next_try if target.state is _State.WAITING else None,
            )
            for target in self._targets.values()
            if target.state in (_State.WAITING, _State.ATTEMPTING)
            and not target.is_replacement
            # List each host once, unless a router responded at its fallback address.
            and not (
                target in self._fallbacks and (target.error is None or target.error.code in DIAL_FAILURES)
            )
        )


def _describe_state(target: _Target) -> str:
    if target.state is _State.WAITING:
        return "waiting" if target.error is None else "failed"
    return "connecting" if target.error is None else "retrying"
