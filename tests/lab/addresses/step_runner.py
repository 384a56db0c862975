"""Runs random steps on a lab's hosts, and waits after each round until Docker, kernel and router agree."""

from __future__ import annotations

import re
import time
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor, wait
from contextlib import contextmanager
from itertools import chain
from typing import Any, Final

from tests.advice import accepted
from tests.lab.addresses.consistency import EVENTUAL, IMMEDIATE, Fault, Host, find_faults
from tests.lab.addresses.crashes import CrashError, attempt, check_no_crash, require
from tests.lab.addresses.duplicates import DuplicateJudge, describe_reports, resolve_duplicate
from tests.lab.addresses.excuses import Circumstances, is_excused, list_placements_in_use
from tests.lab.addresses.missed_stops import MissedStops
from tests.lab.addresses.observation import ObservationError, Observer
from tests.lab.addresses.probes import INTERVAL_S, Pair, find_unreached, is_joined_across, warm_caches
from tests.lab.addresses.random_steps import (
    DEFAULT_SUBNET,
    FIRST_NETWORK,
    ISOLATED_NETWORK,
    LAUNCH_OPTIONS,
    Part,
    Round,
    Step,
    format_rounds,
)
from tests.lab.addresses.restarts import (
    find_down,
    find_lost_settings,
    find_moved,
    find_readdressed,
    list_expired,
    list_started_together,
)
from tests.lab.harness.box import BoxError
from tests.lab.harness.hosts import Lab, LabHost
from tests.lab.harness.shell import CommandError
from tests.lab.helpers.checks import until
from tests.lab.helpers.copies import copy_host
from tests.lab.helpers.fault_points import plugin_hooks
from tests.lab.helpers.leftovers import state_of
from tests.lab.helpers.operations import at_once, networks, report, wait_for_connections
from tests.lab.helpers.stored_config import LOSE_VOLUME, LOSE_VOLUME_ONLY
from tests.lab.programs.recreate import RECREATE
from tests.placements import Placement

#: The plugin reconciles every 12 s instead of every minute. That is also how long it waits before it removes
#: an orphan, so it must exceed the 10 s that one of Docker's calls may take.
_RECONCILE_S: Final = 12
_HOOKS: Final = plugin_hooks(reconcile_interval_s=_RECONCILE_S)
#: How long hosts may take to settle: after commands, after a disruption, and until leftovers are removed.
_SETTLE_S: Final = 15.0
_DISRUPTED_S: Final = 120.0
_EVENTUAL_S: Final = 150.0
_COMMAND_S: Final = 60.0
#: After a stall, every address is reached within 3 s, unless a daemon or a host has been restarted as well.
_LOST_AFTER_STALL: Final = round(3 / INTERVAL_S)
_LOST_AFTER_DISRUPTION: Final = round(60 / INTERVAL_S)
#: After a longer stall, routers replace their connections, which is slow on an overloaded machine.
_MAX_STALL_S: Final = 10.0
_LOST_TO_BACKOFF: Final = round(_MAX_STALL_S / INTERVAL_S)
#: After a partition, hosts connect, and then have 3 s to report whether they use a former subnet.
_RETURN_S: Final = 5.0
_SHOWN_ROUNDS: Final = 40
#: The last host is always ephemeral, with a lease that no isolation outlasts. Any host may get the short one.
_LONG_LEASE: Final = "--ephemeral=1h"
_SHORT_LEASE_S: Final = 10
#: The filter spares the operator's network of used_host.py.
_PRUNE: Final = "docker network prune -f --filter label!=com.docker.compose.project"


class UnexpectedRefusalError(Exception):
    """Ends an `until`, which would try again after an AssertionError."""


class Runner:
    """Runs rounds of steps on hosts where weave has not been launched yet."""

    def __init__(self, lab: Lab, hosts: Sequence[LabHost]) -> None:
        self._lab = lab
        self._hosts = hosts
        self._observers = [Observer(host) for host in hosts]
        self._rest: Sequence[Mapping[str, Any]] = ()
        """The state of each host without containers."""
        self._cut: set[int] = set()
        self._absent_at: dict[int, float] = {}
        """By host number: the end of the last round in which the others could not reach it."""
        self._unsettled: set[str] = set()
        """The hosts that have released reservations in this round, or started containers that are gone."""
        self._shortages: set[str] = set()
        """The log lines in which a plugin has released the addresses of stopped containers."""
        self._since: dict[Fault, float] = {}
        """When each fault was first seen, for those that are there now."""
        self._placements: set[Placement] = set()
        self._judge = DuplicateJudge()
        self._missed_stops = MissedStops()
        self.rounds: list[Round] = []
        self.seen: Sequence[Host] = ()
        """The state of the hosts when they last settled."""

    def launch(self) -> None:
        """Launch the first host with `--encrypt` and the others with `--join`."""
        at_once(*(lambda host=host: require(host, "weave setup", timeout=300) for host in self._hosts))
        self._launch_on(self._hosts[0], "--encrypt")
        for host in self._hosts[1:]:
            self._join(host)
        self._wait_for_full_mesh()
        require(self._hosts[0], f"weave network create {ISOLATED_NETWORK}")
        for host in self._hosts:
            until(
                lambda: ISOLATED_NETWORK in networks(host),  # noqa: B023
                30,
                f"{host.name} has network {ISOLATED_NETWORK}",
            )
        # Docker creates docker_gwbridge for the first container, and keeps it.
        at_once(
            *(lambda host=host: require(host, "docker run --rm --net weave busybox") for host in self._hosts)
        )
        self.seen = self._settle((), self.seen, _DISRUPTED_S)
        self._rest = [state_of(host) for host in self._hosts]
        self.run((Step(1, f"weave network create {FIRST_NETWORK}"),))
        self.rounds.clear()

    def run(self, steps: Round) -> None:
        """Run the steps concurrently. Raises AssertionError if the hosts do not become consistent."""
        if steps:
            self.rounds.append(steps)
            with self._explaining():
                self._run(steps)

    def _run(self, steps: Round) -> None:
        began = time.monotonic()
        before, cut = self.seen, set(self._cut)
        returning = {number for number, absent_at in self._absent_at.items() if began - absent_at < _RETURN_S}
        stall = next((step for step in steps if step.is_stall), None)
        others = tuple(step for step in steps if step is not stall)
        errors = self._carry_out_during(stall, others) if stall else self._carry_out_all(others)
        self._judge.note_steps([step for step, error in zip(others, errors, strict=True) if not error])
        is_disrupted = any(step.is_disruption for step in steps)
        if is_disrupted or self._cut:
            self._accept_shortages()
        self._postpone_cleanup(steps, time.monotonic() - began)
        self.seen = self._settle(others, before, _DISRUPTED_S if is_disrupted else _SETTLE_S)
        self._accept_expiries(before)
        self._check_logs(steps)
        self._missed_stops.note_round(others, before, self.seen, time.monotonic())
        self._placements = list_placements_in_use(self._placements, before)
        circumstances = Circumstances(
            steps=steps,
            before=before,
            after=self.seen,
            cut=cut | self._cut,
            returning=returning,
            missed_stops=self._missed_stops.list_recent(began),
            placements=self._placements,
        )
        self._absent_at |= dict.fromkeys(circumstances.absent, time.monotonic())
        if refusals := [
            f"refused without a reason: {step}\n{error}"
            for step, error in zip(others, errors, strict=True)
            if error and not is_excused(step, error, circumstances)
        ]:
            raise AssertionError(self._explain(refusals))
        if stall:
            self._wait_for_full_mesh()
            self._check_reached(_LOST_AFTER_DISRUPTION)
        if not self._cut:
            self._resolve_duplicates()
        self._check_addresses_kept(others, before)

    def _postpone_cleanup(self, steps: Round, outage_s: float) -> None:
        """The plugin begins its wait for an orphan again when it or its own router has been down."""
        down = {f"host{step.host}" for step in steps if step.stops & {Part.PLUGIN, Part.ROUTER}}
        for fault in self._since:
            if fault.rule == "leftover address" and fault.host in down:
                self._since[fault] += outage_s + 2 * _RECONCILE_S

    def _check_addresses_kept(self, steps: Round, before: Sequence[Host]) -> None:
        excused = self._unsettled | {f"host{step.host}" for step in steps if step.stops - {Part.PROXY}}
        self._unsettled = set()
        moved = find_moved(before, self.seen, list_started_together(before, self.seen, steps))
        faults = [
            *find_readdressed(before, self.seen, steps),
            *(each for each in moved if each.host not in excused),
        ]
        if faults:
            raise AssertionError(self._explain(map(str, faults)))

    def _check_logs(self, steps: Round) -> None:
        for host, observer in zip(self._hosts, self._observers, strict=True):
            for name, log in observer.read_logs().items():
                check_no_crash(log, f"the log of {name} on {host.name}")
            failed = host.failed_joins.take()
            if failed and not any(step.kills_plugin for step in steps if step.host == host.number):
                raise AssertionError(self._explain(f"Join failed on {host.name}: {line}" for line in failed))

    @contextmanager
    def _explaining(self) -> Iterator[None]:
        try:
            yield
        except (CrashError, CommandError, UnexpectedRefusalError) as error:
            raise AssertionError(self._explain([str(error)])) from error

    def finish(self) -> None:
        """Wait until nothing is left over, with the containers of the last step and then without them."""
        with self._explaining():
            self._finish()

    def _finish(self) -> None:
        self._heal(self._hosts[0])
        self._resolve_duplicates()
        until(self._has_settled, _EVENTUAL_S, "nothing is left over")
        for host in self._hosts:
            require(host, "weave hide; docker ps -aq --filter ancestor=busybox | xargs -r docker rm -f")
        until(self._remove_changing_networks, _EVENTUAL_S, "the changing networks are removed")
        for host, baseline in zip(self._hosts, self._rest, strict=True):
            _wait_for_baseline(host, baseline)
        self._check_logs(())

    def _remove_changing_networks(self) -> bool:
        host = self._hosts[0]
        names = networks(host) - {ISOLATED_NETWORK}
        for name in names:
            result = attempt(host, f"weave network rm {name}")
            # The other hosts report with a delay that their containers are gone.
            if result.status != 0 and f"network {name} has containers on " not in result.stderr:
                raise UnexpectedRefusalError(str(result))
        return not names

    def _resolve_duplicates(self) -> None:
        """Status must show each duplicate that could not be prevented, and the suggested fix must end it."""
        while duplicates := self._judge.find_unavoidable(self.seen):
            try:
                resolve_duplicate(duplicates[0], self._hosts)
            except AssertionError as error:
                raise AssertionError(self._explain([str(error)])) from error
            self.seen = self._settle((), (), _DISRUPTED_S)
            if duplicates[0] in self._judge.find_unavoidable(self.seen):
                raise AssertionError(self._explain([f"the fix has not helped: {duplicates[0]}"]))

    def _accept_shortages(self) -> None:
        """A host that cannot get more addresses from another one uses those of its stopped containers."""
        for host, observer in zip(self._hosts, self._observers, strict=True):
            log = attempt(host, "docker logs weaveplugin 2>&1 | grep 'no free addresses: released'").stdout
            if new := set(log.splitlines()) - self._shortages:
                self._shortages |= new
                observer.forget_all()
                self._unsettled.add(host.name)

    def _accept_expiries(self, before: Sequence[Host]) -> None:
        for old, new, observer in zip(before, self.seen, self._observers, strict=True):
            observer.forget_taken(dict.fromkeys(list_expired(old, new), "any container"))

    def _accept_takeovers(self, seen: Sequence[Host]) -> None:
        """A stopped container loses its address to one that uses it, or reserves it on another host."""
        for host, observer in zip(seen, self._observers, strict=True):
            for other in seen:
                held = set() if other is host else set(chain.from_iterable(other.owned.values()))
                for container in other.containers:
                    taken = container.addresses | (container.wanted & held)
                    observer.forget_taken(dict.fromkeys(taken, container.id))

    def _has_settled(self) -> bool:
        self.seen = self._settle((), self.seen, _DISRUPTED_S)
        return not self._since

    def _carry_out_during(self, stall: Step, steps: Round) -> list[str]:
        """Run the steps while a host's packets are dropped, and check the traffic right after that."""
        host = self._hosts[stall.host - 1]
        self._wait_for_full_mesh()
        self._check_reached(_LOST_AFTER_DISRUPTION)
        clients = warm_caches(self._hosts, self._list_probed_subnets())
        isolated_subnet = self.seen[0].subnets[ISOLATED_NETWORK]

        def count_extra(pair: Pair) -> int:
            return _LOST_TO_BACKOFF if is_joined_across(pair, host, isolated_subnet, clients) else 0

        self._lab.partition([host], [other for other in self._hosts if other is not host])
        with ThreadPoolExecutor(1) as worker:
            results = worker.submit(self._carry_out_all, steps)
            if stall.stall_s is None:
                wait((results,), _MAX_STALL_S)
            else:
                time.sleep(stall.stall_s)
            self._lab.unblock()
            if not any(step.is_disruption for step in steps):
                self._check_reached(
                    _LOST_AFTER_STALL,
                    clients=clients,
                    is_changing=lambda: not results.done(),
                    count_extra=count_extra,
                )
            return results.result()

    def _check_reached(self, max_lost: int, **options: Any) -> None:
        if problems := find_unreached(self._hosts, self._list_probed_subnets(), max_lost=max_lost, **options):
            raise AssertionError(self._explain(problems))

    def _list_probed_subnets(self) -> set[str]:
        return {DEFAULT_SUBNET, self.seen[0].subnets[ISOLATED_NETWORK]}

    def _wait_for_full_mesh(self) -> None:
        for host in self._hosts:
            wait_for_connections(host, len(self._hosts) - 1, timeout=_DISRUPTED_S)
        until(self._do_all_respond, _DISRUPTED_S, "all hosts respond")

    def _carry_out_all(self, steps: Round) -> list[str]:
        return at_once(*(lambda step=step: self._carry_out(step) for step in steps)) if steps else []

    def _carry_out(self, step: Step) -> str:
        """Run a step. Returns its exit status and output, or "" on success."""
        host = self._hosts[step.host - 1]
        if step.is_action:
            _ACTIONS[step.command](self, host)
            return ""
        command = step.command.replace("$RECREATE", RECREATE)
        try:
            result = attempt(host, command, timeout=_COMMAND_S)
            error = "" if result.status == 0 else str(result)
        except (BoxError, CommandError) as failure:  # the host may just be switched off
            error = str(failure)
        # No excuse may match the command instead of its output.
        return error.replace(f"{host.name}$ {command}\n", "")

    def _settle(self, steps: Round, before: Sequence[Host], limit: float) -> Sequence[Host]:
        """Wait until only EVENTUAL faults remain, and return the observed hosts."""
        began = time.monotonic()
        touched = {step.container for step in steps}
        while True:
            try:
                seen = [observer.observe() for observer in self._observers]
                faults = [*find_faults(seen), *find_down(before, seen, touched)]
                faults += find_lost_settings(before, seen, steps)
                self._judge.note_hosts(seen)
                excused = {duplicate.address for duplicate in self._judge.find_unavoidable(seen)}
                faults = [fault for fault in faults if fault.about not in excused]
                problems = list(map(self._describe, self._overdue(faults, began, limit)))
            except ObservationError as error:
                seen, faults = [], []
                problems = [str(error)] if time.monotonic() - began > limit else []
            if problems:
                raise AssertionError(self._explain(problems))
            if seen and all(fault.rule in EVENTUAL for fault in faults):
                self._accept_takeovers(seen)
                return seen
            time.sleep(0.1)

    def _overdue(self, faults: Iterable[Fault], began: float, limit: float) -> Iterable[Fault]:
        now = time.monotonic()
        previous = self._since
        self._since = {fault: previous.get(fault, now) for fault in faults}
        for fault, since in self._since.items():
            if fault.rule in IMMEDIATE:
                if fault in previous:
                    yield fault
            elif fault.rule in EVENTUAL:
                if fault.rule == "ring" and self._cut:
                    self._since[fault] = now
                if now - since > _EVENTUAL_S:
                    yield fault
            elif now - max(since, began) > limit:
                yield fault

    def _describe(self, fault: Fault) -> str:
        if fault.rule != "shared IP address":
            return str(fault)
        return f"{fault}; {describe_reports(fault.about, self._hosts)}"

    def _explain(self, problems: Iterable[str]) -> str:
        shown = self.rounds[-_SHOWN_ROUNDS:]
        left_out = len(self.rounds) - len(shown)
        return "\n".join(
            [
                *problems,
                f"after these steps{f' and {left_out} rounds before them' if left_out else ''}:",
                format_rounds(shown),
            ]
        )

    def _kill_engine(self, host: LabHost) -> None:
        host.kill_engine()
        host.start_engine()

    def _restart_engine(self, host: LabHost) -> None:
        host.restart_engine()

    def _reboot(self, host: LabHost) -> None:
        host.power_off()
        host.boot()

    def _prune_and_reboot(self, host: LabHost) -> None:
        require(host, _PRUNE)
        host.stop_engine()
        self._reboot(host)
        # A host without running containers is consistent even before the plugin has created its networks.
        inspect = f"docker network inspect weave {ISOLATED_NETWORK}"
        until(lambda: attempt(host, inspect).status == 0, _DISRUPTED_S, "the pruned networks are back")

    def _stop_prune_and_reboot(self, host: LabHost) -> None:
        """Without running containers, the prune removes all weave networks and docker_gwbridge."""
        require(host, "docker ps -q --filter ancestor=busybox | xargs -r docker stop -t 1")
        self._prune_and_reboot(host)

    def _copy(self, host: LabHost) -> None:
        """Boot the host and a clone of it. The clone rejoins under a new name and is then removed."""
        # The copy's containers have the same `--ip`, so they take over the reservations of stopped ones.
        fixed = {
            address for container in self.seen[host.number - 1].containers for address in container.wanted
        }
        host.power_off()
        copy = copy_host(self._lab, host, len(self._hosts) + 1)
        try:
            host.boot()
            copy.boot()
            message = f"{copy.ip} is a copy of {host.name}"
            until(
                lambda: message in require(copy, "weave status"),
                _DISRUPTED_S,
                f"{copy.name} reports that it is a copy",
            )
            self._follow_advice(copy, require(copy, "weave rejoin 2>&1", timeout=_DISRUPTED_S))
            # Their MAC addresses are part of their settings, which Docker lets no plugin override.
            require(copy, "docker ps -aq --filter label=recreated | xargs -r docker rm -f")
            observers = [*self._observers, Observer(copy)]
            until(lambda: _is_consistent(observers), _DISRUPTED_S, f"{copy.name} has its own addresses")
            require(copy, "docker ps -aq --filter ancestor=busybox | xargs -r docker rm -f")
            require(copy, "weave reset", timeout=_DISRUPTED_S)
            self._observers[host.number - 1].forget_taken(dict.fromkeys(fixed, "the copy's container"))
        finally:
            copy.replace()  # it has the source's machine ID

    def _relaunch(self, host: LabHost) -> None:
        require(host, "weave stop", timeout=_DISRUPTED_S)
        self._launch_on(host)

    def _lose_volume(self, host: LabHost) -> None:
        require(host, f"weave stop && {LOSE_VOLUME}", timeout=_DISRUPTED_S)
        self._observers[host.number - 1].forget_all()
        self._judge.forget(host.name)
        # Other hosts may have allocated addresses that this host's containers still use.
        self._follow_advice(host, self._join(host))

    def _lose_volume_only(self, host: LabHost) -> None:
        """The router restores its backup, which lacks the plugin's records of stopped containers."""
        require(host, f"weave stop && {LOSE_VOLUME_ONLY}", timeout=_DISRUPTED_S)
        self._observers[host.number - 1].forget_all()
        self._judge.forget(host.name)
        self._launch_on(host)

    def _expire_off(self, host: LabHost) -> None:
        self._expire(host, host.power_off, host.boot)

    def _expire_cut(self, host: LabHost) -> None:
        self._expire(host, lambda: self._cut_off(host), lambda: self._heal(host))

    def _expire(self, host: LabHost, leave: Callable[[], None], come_back: Callable[[], None]) -> None:
        """Let the others remove the host and use half of its addresses; then it returns."""
        other = next(other for other in self._hosts if other is not host)
        before = self.seen[host.number - 1]
        used = {ip for entry in before.containers for ip in entry.addresses if ip.startswith("10.32.0.")}
        require(host, "weave stop", timeout=_DISRUPTED_S)
        self._launch_on(host, f"--ephemeral={_SHORT_LEASE_S}s")
        until(lambda: _find_lease_s(other, before.peer) == _SHORT_LEASE_S, _DISRUPTED_S, "the lease is known")
        require(host, "weave prime", timeout=_DISRUPTED_S)
        leave()
        until(lambda: not _is_owner(other, before.peer), _DISRUPTED_S, f"{host.name} is removed")
        self._unsettled.add(other.name)
        given = sorted(used | before.exposed)[::2]
        for address in given:
            attempt(other, f"docker run -d --init --label heir --net weave --ip {address} busybox sleep 1d")
        come_back()
        until(lambda: "Refusal" not in report(host)["IPAM"], _DISRUPTED_S, f"{host.name} has rejoined")
        until(lambda: not report(host)["IPAM"]["PendingClaims"], _DISRUPTED_S, "its claims are settled")
        seen = until(self._observe_without_duplicates, _DISRUPTED_S, "no address is used twice")
        self._observers[host.number - 1].accept_removal(seen[host.number - 1].containers)
        require(other, "docker ps -aq --filter label=heir | xargs -r docker rm -f")
        # Containers with --ip, and those of the proxy, have lost their interface or have failed to start.
        running = {container.id for container in before.containers if container.is_running}
        for container in seen[host.number - 1].containers:
            if (container.is_running or container.id in running) and (
                container.wanted - container.addresses or container.is_proxied
            ):
                attempt(host, f"docker restart -t 1 {container.name}")
        for observer in self._observers:
            observer.forget_taken(dict.fromkeys(given, "the heir's container"))
        lease = _LONG_LEASE if host is self._hosts[-1] else "--unset ephemeral"
        require(host, f"{_HOOKS} weave relaunch {lease}", timeout=_DISRUPTED_S)
        # The others have stopped dialling it.
        for peer in self._hosts:
            if peer is not host:
                require(peer, f"weave connect {host.ip}")

    def _observe_without_duplicates(self) -> list[Host]:
        try:
            seen = [observer.observe() for observer in self._observers]
        except ObservationError:
            return []
        rules = {fault.rule for fault in find_faults(seen)}
        return seen if rules.isdisjoint({"shared IP address", "granted twice"}) else []

    def _follow_advice(self, host: LabHost, output: str) -> None:
        """Run the commands that weave suggested for giving containers new addresses."""
        for fix in re.findall(r"another one: (.+)", output):
            attempt(host, accepted(fix))

    def _join(self, host: LabHost) -> str:
        """Launch weave with an invitation, and return its output."""
        token = require(next(other for other in self._hosts if other is not host), "weave invite -q")
        return self._launch_on(host, f"--join {token} {_LONG_LEASE if host is self._hosts[-1] else ''}")

    def _launch_on(self, host: LabHost, options: str = "") -> str:
        """Launch weave, with its stored options if it has any, and return its output."""
        return require(host, f"{_HOOKS} weave launch {LAUNCH_OPTIONS} {options} 2>&1", timeout=_DISRUPTED_S)

    def _cut_off(self, host: LabHost) -> None:
        self._cut.add(host.number)
        self._lab.partition([host], [other for other in self._hosts if other is not host])

    def _separate(self, host: LabHost) -> None:
        """Cut a host off without open connections, so that neither side counts the other's containers."""
        require(host, "docker stop weave", timeout=_DISRUPTED_S)
        self._cut_off(host)
        require(host, "docker start weave", timeout=_DISRUPTED_S)

    def _heal(self, _: LabHost) -> None:
        self._cut.clear()
        self._lab.unblock()
        # TCP retransmission backs off, so a connection can stall for as long again as the partition lasted.
        until(self._do_all_respond, _DISRUPTED_S, "all hosts respond again")

    def _do_all_respond(self) -> bool:
        ips = {host.ip for host in self._hosts}
        return all(_is_in_contact(report(host), ips) for host in self._hosts)


_ACTIONS: Final[Mapping[str, Callable[[Runner, LabHost], None]]] = {
    "kill-engine": Runner._kill_engine,
    "restart-engine": Runner._restart_engine,
    "reboot": Runner._reboot,
    "prune-reboot": Runner._prune_and_reboot,
    "stop-prune-reboot": Runner._stop_prune_and_reboot,
    "copy": Runner._copy,
    "relaunch": Runner._relaunch,
    "lose-volume": Runner._lose_volume,
    "lose-volume-only": Runner._lose_volume_only,
    "isolate": Runner._cut_off,
    "separate": Runner._separate,
    "heal": Runner._heal,
    "expire-off": Runner._expire_off,
    "expire-cut": Runner._expire_cut,
}


def _is_in_contact(state: Mapping[str, Any], ips: set[str]) -> bool:
    """A router that started during a partition has no silent peers. If ephemeral, it refuses containers."""
    router = state["Router"]
    return (
        ips.isdisjoint(peer["Address"] for peer in router.get("SilentPeers", ()))
        and any(connection["State"] == "established" for connection in router["Connections"] or ())
        and not state["IPAM"].get("HasLapsed")
    )


def _find_lease_s(host: LabHost, peer: str) -> int:
    leases = report(host)["IPAM"].get("Leases", ())
    return next((lease["Seconds"] for lease in leases if lease["Name"] == peer), 0)


def _is_owner(host: LabHost, peer: str) -> bool:
    return any(entry["Peer"] == peer for entry in report(host)["IPAM"]["Entries"] or ())


def _is_consistent(observers: Iterable[Observer]) -> bool:
    try:
        faults = find_faults([observer.observe() for observer in observers])
    except ObservationError:
        return False
    assert not (lasting := [str(fault) for fault in faults if fault.rule not in EVENTUAL]), lasting
    return True


def _wait_for_baseline(host: LabHost, baseline: Mapping[str, Any]) -> None:
    """Wait until the host's state equals the baseline; on timeout, show the differences."""

    def is_at_baseline() -> bool:
        state = state_of(host)
        assert {kind: state[kind] for kind in baseline if state[kind] != baseline[kind]} == {}
        return True

    until(is_at_baseline, _EVENTUAL_S, f"nothing is left on {host.name}")
