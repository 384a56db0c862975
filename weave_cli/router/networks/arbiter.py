"""Decides whether this host follows a changed definition (docs/protocol/overlay.md#network-reports). No I/O.

The latest definition wins the gossip, but its author may not have known that the network was in use. So a
host holds its previous definition until it has chosen one of the outcomes below.

A removal is undone if a host uses the network, or if the removing host had never heard of it. A redefinition
is undone if only the old definition is in use, and the new one adds no restriction. If two networks of one
name were created independently, `_Contest.beats_independent` chooses between them.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Collection, Mapping
from dataclasses import replace
from enum import Enum, auto
from functools import lru_cache
from typing import Final, NamedTuple

from weave_cli.base.peer_names import PeerName
from weave_cli.net.network_definition import MAX_NETWORKS, Definition, fingerprint
from weave_cli.net.networks import derive_isolated_network
from weave_cli.router.networks.channel import NetworkChannel
from weave_cli.router.networks.definitions import Held, network_key
from weave_cli.router.networks.host_reports import HostReports
from weave_cli.router_api.network_copies import Copy, CopyState
from weave_cli.router_api.report.networks import HostExposure

log = logging.getLogger(__name__)

#: Time for the other side's reports to arrive; the maximum applies while some are missing.
_MIN_WAIT_S: Final = 1.5
_MAX_WAIT_S: Final = 5.0
#: After a boot, containers need this long to run again.
_STARTUP_S: Final = 20.0
#: A definition that the plugin has not applied after this time is reported as a problem.
_OVERDUE_S: Final = 30.0


class _Outcome(Enum):
    WAIT = auto()
    #: Apply the latest definition, as soon as no running container needs the previous one.
    FOLLOW = auto()
    #: Make the previous definition the latest again, on all hosts.
    RESTORE = auto()


class _Users(NamedTuple):
    """How many hosts use a definition."""

    running: int
    stopped: int


class _Contest(NamedTuple):
    """The use of our definition, and of the later one that conflicts with it."""

    ours: _Users
    theirs: _Users
    #: Hosts whose report has not arrived may use the later one.
    has_unknown_users: bool
    adds_restriction: bool

    def beats_redefinition(self) -> bool:
        """Whether ours, which has running containers, prevails over a deliberate change."""
        return not self.theirs.running and not self.has_unknown_users

    def beats_independent(self) -> bool:
        """Whether ours prevails over a definition whose author did not know it.

        The one with running containers on more hosts wins, then the one with stopped containers on more.
        """
        is_unused = not self.ours.running and not self.ours.stopped
        may_be_outnumbered = self.has_unknown_users and not self.ours.running
        if is_unused or may_be_outnumbered:
            return False
        if self.ours == self.theirs:
            return not self.adds_restriction
        return self.ours > self.theirs


@lru_cache(maxsize=2 * MAX_NETWORKS)
def _derive_vni(name: str, definition: Definition) -> int:
    return derive_isolated_network(network_key(name, definition)).vni


def _with_counterparts(ours: Definition, latest: Definition) -> Definition:
    """An address must have one counterpart on all hosts."""
    return replace(ours, allocated_from=latest.allocated_from) if ours.subnet == latest.subnet else ours


class NetworkArbiter:
    """Call `update` after each change of its inputs, and regularly while `is_waiting`."""

    def __init__(
        self,
        us: PeerName,
        channel: NetworkChannel,
        reports: HostReports,
        list_peers: Callable[[], Collection[PeerName]],
        now: float,
    ) -> None:
        self._us = us
        self._channel = channel
        self._reports = reports
        self._list_peers = list_peers
        self._started_at = now
        self._applied = dict(channel.networks)
        #: When each wait began, by purpose and network.
        self._timers: dict[tuple[str, str], float] = {}
        self._used_timers: set[tuple[str, str]] = set()
        self._restored: set[str] = set()
        #: The plugin's results; None while no plugin runs.
        self.copies: Mapping[str, Copy] | None = None
        self.exposures: Mapping[str, HostExposure] = {}
        self.is_waiting = False

    def update(self, now: float) -> bool:
        """Decide what can be decided, and publish our report. Returns whether that changed any definition."""
        channel = self._channel
        before = (dict(channel.latest), dict(channel.held), dict(channel.accepted))
        self.is_waiting = False
        self._used_timers.clear()
        self._hold_changed()
        if channel.held:  # the decisions also count this host
            self._publish_use(now)
        for name in list(channel.held):
            if not channel.list_unaccepted(name):
                self._settle(name, now)
        self._restore_removed(now)
        for name in channel.latest.keys() & channel.only_networks:
            self._keep_accepted(name)
        self._repeat_restored(now)
        self._publish_use(now)
        self._publish_problems(now)
        self._applied = dict(channel.networks)
        self._timers = {key: self._timers[key] for key in self._used_timers}
        return before != (channel.latest, channel.held, channel.accepted)

    def find_copy(self, name: str) -> Copy:
        """This host's state for the latest definition."""
        if self.copies is None:
            return Copy(CopyState.NO_PLUGIN)
        copy = self.copies.get(name, Copy(CopyState.PENDING))
        latest = self._channel.latest.get(name)
        if latest and (changes := self._channel.list_unaccepted(name)):
            if copy.state is CopyState.NAME_TAKEN:
                return copy._replace(version=latest.version)
            return copy._replace(state=CopyState.WAITING, version=latest.version, details=changes)
        if latest and self._channel.needs_automatic_network(name):
            return Copy(CopyState.FAILED, latest.version, ("--only-networks needs an isolated network",))
        if latest and copy.version != latest.version:
            return copy._replace(state=CopyState.PENDING, details=())
        return copy

    def is_settling(self, name: str) -> bool:
        """Whether this host has yet to restore its definition, or to report that its copy is outdated."""
        return self.is_waiting and name in self._channel.held and name not in self._reports.ours.problems

    def uses_latest(self, peer: PeerName) -> bool:
        """Whether a host's containers use only the latest definitions, as far as it reports them."""
        report = self._reports.current().get(peer)
        if report is None or not report.running:
            return True
        return report.running <= {fingerprint(*entry) for entry in self._channel.latest.items()}

    def _hold_changed(self) -> None:
        for name, ours in self._applied.items():
            if not ours.is_removed and self._channel.latest.get(name) != ours:
                self._channel.held.setdefault(name, Held(ours))

    def _keep_accepted(self, name: str) -> None:
        """Hold the accepted definition while the latest one waits for the operator; otherwise advance it."""
        channel = self._channel
        latest = channel.latest[name]
        if channel.list_unaccepted(name):
            ours = channel.held[name].definition if name in channel.held else channel.accepted[name]
            channel.held[name] = Held(_with_counterparts(ours, latest))
        elif not latest.is_removed and channel.find_wanted(name) == latest:
            channel.accepted[name] = latest

    def _settle(self, name: str, now: float) -> None:
        held = self._channel.held
        ours = held[name].definition
        latest = self._channel.latest.get(name)
        if latest is None or fingerprint(name, latest) == fingerprint(name, ours):
            del held[name]
            return
        # A conflict is decided once, or the mesh would change sides whenever the other side redeploys.
        is_decided = held[name].yields_to == fingerprint(name, latest)
        match _Outcome.FOLLOW if is_decided else self._decide(name, ours, latest, now):
            case _Outcome.RESTORE:
                del held[name]
                self._restore(name, ours)
            case _Outcome.FOLLOW if self._is_still_needed(name, ours):
                held[name] = Held(_with_counterparts(ours, latest), yields_to=fingerprint(name, latest))
            case _Outcome.FOLLOW:
                del held[name]
            case _Outcome.WAIT:
                self.is_waiting = True

    def _decide(self, name: str, ours: Definition, latest: Definition, now: float) -> _Outcome:
        # A host that first used the name after our definition was written cannot have known it.
        is_independent = latest.origin > ours.version
        if latest.is_removed:
            return _Outcome.RESTORE if is_independent else self._decide_removal(name, ours, now)
        adds_restriction = not latest.restrictions <= ours.restrictions
        if adds_restriction and not is_independent:
            return _Outcome.FOLLOW
        if self._may_start_containers(name, now):
            return _Outcome.WAIT
        our_users = self._count_users(name, ours)
        if not is_independent and not our_users.running:
            return _Outcome.FOLLOW
        if not self._has_waited_for_reports(name, now):
            return _Outcome.WAIT
        contest = _Contest(
            ours=our_users,
            theirs=self._count_users(name, latest),
            has_unknown_users=self._has_unreported_users(name, latest),
            adds_restriction=adds_restriction,
        )
        prevails = contest.beats_independent() if is_independent else contest.beats_redefinition()
        return _Outcome.RESTORE if prevails else _Outcome.FOLLOW

    def _decide_removal(self, name: str, ours: Definition, now: float) -> _Outcome:
        if self._may_start_containers(name, now):
            return _Outcome.WAIT
        return _Outcome.RESTORE if self._is_in_use(name, ours) else _Outcome.FOLLOW

    def _has_waited_for_reports(self, name: str, now: float) -> bool:
        has_all_reports = self._reports.current().keys() >= set(self._list_peers())
        return self._has_waited("reports", name, _MIN_WAIT_S if has_all_reports else _MAX_WAIT_S, now)

    def _may_start_containers(self, name: str, now: float) -> bool:
        """Whether this host missed the change, and started too recently to know if it uses the network."""
        if name in self._channel.witnessed or now - self._started_at > _STARTUP_S:
            return False
        copy = (self.copies or {}).get(name)
        return copy is None or (copy.has_stopped and not copy.running)

    def _restore_removed(self, now: float) -> None:
        """Undo removals for hosts without a report, and for a container that started at that moment."""
        for name, definition in list(self._channel.removed.items()):
            is_orphaned = self.find_copy(name).state is CopyState.ORPHANED and self._is_present(
                name, definition
            )
            is_used = is_orphaned or self._has_unreported_users(name, definition)
            if is_used and self._has_waited("removal", name, _MAX_WAIT_S, now):
                self._restore(name, definition)

    def _restore(self, name: str, definition: Definition) -> None:
        log.warning("keeping network %s: it was removed or redefined without contact to its users", name)
        self._channel.reinstate(name, definition)
        self._restored.add(name)

    def _repeat_restored(self, now: float) -> None:
        """Broadcast once more, because the first time there may have been no route to a joining host."""
        for name in sorted(self._restored):
            if self._has_waited("repeat", name, _MIN_WAIT_S, now):
                self._restored.remove(name)
                self._channel.publish(name)

    def _has_waited(self, purpose: str, name: str, duration_s: float, now: float) -> bool:
        """Whether every update has asked for this long."""
        key = (purpose, name)
        self._used_timers.add(key)
        if now - self._timers.setdefault(key, now) < duration_s:
            self.is_waiting = True
            return False
        return True

    def _is_still_needed(self, name: str, definition: Definition) -> bool:
        """Whether containers may run on a definition that the latest one replaces."""
        state = self.find_copy(name).state
        if state is CopyState.PENDING and self._is_present(name, definition):
            return True  # one may have started since the plugin's last report
        return state is not CopyState.READY and self._has_containers(name, definition)

    def _holders(self, name: str, definition: Definition) -> frozenset[PeerName]:
        return self._channel.holders(_derive_vni(name, definition))

    def _is_present(self, name: str, definition: Definition) -> bool:
        return self._us in self._holders(name, definition)

    def _has_unreported_users(self, name: str, definition: Definition) -> bool:
        holders = self._holders(name, definition)
        return bool(holders) and not holders <= self._reports.current().keys()

    def _has_containers(self, name: str, definition: Definition) -> bool:
        copy = (self.copies or {}).get(name)
        if copy is None:
            return self._is_present(name, definition)
        return bool(copy.running) and copy.state is not CopyState.NAME_TAKEN

    def _is_in_use(self, name: str, definition: Definition) -> bool:
        # `weave network rm` checks the devices, so a removal that it has allowed is never undone.
        has_users = name in self.exposures or self._has_containers(name, definition)
        return has_users and self._is_present(name, definition)

    def _count_users(self, name: str, definition: Definition) -> _Users:
        key = fingerprint(name, definition)
        reports = self._reports.current().values()
        return _Users(
            running=sum(key in report.running for report in reports),
            stopped=sum(key in report.stopped for report in reports),
        )

    def _publish_use(self, now: float) -> None:
        running = set()
        stopped = set()
        for name, definition in self._channel.networks.items():
            if definition.is_removed:
                continue
            copy = self.find_copy(name)
            if self._is_in_use(name, definition):
                running.add(fingerprint(name, definition))
            elif copy.has_stopped and copy.state is not CopyState.NAME_TAKEN:
                stopped.add(fingerprint(name, definition))
        report = replace(
            self._reports.ours,
            running=frozenset(running),
            stopped=frozenset(stopped),
            exposures=self.exposures,
        )
        self._reports.set_ours(report, now)

    def _publish_problems(self, now: float) -> None:
        problems = {}
        for name in () if self.copies is None else sorted({*self._channel.latest, *self.copies}):
            copy = self.find_copy(name)
            if copy.state is CopyState.PENDING and not self._has_waited("plugin", name, _OVERDUE_S, now):
                continue
            if copy.state is not CopyState.READY:
                problems[name] = copy
        self._reports.set_ours(replace(self._reports.ours, problems=problems), now)
