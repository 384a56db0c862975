"""Carries out random steps on a lab's hosts, and waits after each until Docker, kernel and router agree."""

from __future__ import annotations

import re
import time
from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import Any, Final

from tests.lab.asking import at_once, meets, networks, report
from tests.lab.box import BoxBroken
from tests.lab.checks import until
from tests.lab.consistency import EVENTUAL, Fault, Host, find_faults
from tests.lab.copies import copy_host
from tests.lab.fault_points import plugin_hooks
from tests.lab.hosts import Lab, LabHost
from tests.lab.leftovers import state_of
from tests.lab.observation import NotReadable, Observer
from tests.lab.random_steps import LAUNCH_OPTIONS, SEPARATE, Round, Step, format_rounds, is_refusal_right
from tests.lab.restarts import find_down, find_moved, list_started_together
from tests.lab.shell import CommandFailed, Result

#: The plugin looks for leftovers every 3 s, instead of each minute.
_LAUNCH: Final = f"{plugin_hooks(reconcile_interval_s=3)} weave launch {LAUNCH_OPTIONS}"
#: How long hosts may take to settle: after commands, after a disruption, and until leftovers are removed.
_CALM_S: Final = 15.0
_DISRUPTED_S: Final = 120.0
_EVENTUAL_S: Final = 60.0
_COMMAND_S: Final = 60.0
_SHOWN_ROUNDS: Final = 40


class Runner:
    """hosts: of the lab, on which nothing runs yet."""

    def __init__(self, lab: Lab, hosts: Sequence[LabHost]) -> None:
        self._lab = lab
        self._hosts = hosts
        self._observers = [Observer(host) for host in hosts]
        self._rest: Sequence[Mapping[str, Any]] = ()
        """What is on the hosts without containers."""
        self._cut: set[int] = set()
        self._since: dict[Fault, float] = {}
        """When each fault was first seen, for those that are there now."""
        self.rounds: list[Round] = []
        self.seen: Sequence[Host] = ()
        """What the hosts were like when they had last settled."""

    def launch(self) -> None:
        """Launch weave on all hosts, and wait until they are connected."""
        at_once(*(lambda host=host: host.run("weave setup", timeout=300) for host in self._hosts))
        at_once(*(lambda host=host: self._launch_on(host) for host in self._hosts))
        for host in self._hosts:
            meets(host, len(self._hosts) - 1, timeout=60)
        self._hosts[0].run(f"weave network create {SEPARATE}")
        for host in self._hosts:
            until(lambda: SEPARATE in networks(host), 30, f"{host.name} has network {SEPARATE}")  # noqa: B023
        # With the first container, Docker makes a bridge for the ways outside, and keeps it.
        at_once(*(lambda host=host: host.run("docker run --rm --net weave busybox") for host in self._hosts))
        self.seen = self._settle((), self.seen, _DISRUPTED_S)
        self._rest = [state_of(host) for host in self._hosts]

    def run(self, steps: Round) -> None:
        """Carry out the steps at the same moment. Raises AssertionError if the hosts do not agree then."""
        self.rounds.append(steps)
        is_disrupted = any(one.is_disruption for one in steps)
        before = self.seen
        results = at_once(*(lambda step=step: self._carry_out(step) for step in steps))
        self.seen = self._settle(steps, before, _DISRUPTED_S if is_disrupted else _CALM_S)
        if is_disrupted or self._cut:
            return
        if moved := list(find_moved(before, self.seen, list_started_together(before, self.seen, steps))):
            raise AssertionError(self._explain(map(str, moved)))
        for step, result in zip(steps, results, strict=True):
            if result and not is_refusal_right(step, before, self.seen):
                raise AssertionError(self._explain([f"refused without a reason: {result}"]))

    def finish(self) -> None:
        """Wait until nothing is left over, with the containers of the last step and then without them."""
        self._heal(self._hosts[0])
        until(self._has_settled, _EVENTUAL_S, "nothing is left over")
        for host in self._hosts:
            host.run("weave hide; docker ps -aq --filter ancestor=busybox | xargs -r docker rm -f")
        for host, rest in zip(self._hosts, self._rest, strict=True):
            _becomes(host, rest)

    def _has_settled(self) -> bool:
        self.seen = self._settle((), self.seen, _DISRUPTED_S)
        return not self._since

    def _carry_out(self, step: Step) -> str:
        """What went wrong; empty for success."""
        host = self._hosts[step.host - 1]
        if step.is_action:
            _ACTIONS[step.command](self, host)
            return ""
        try:
            result: Result = host.sh(step.command, timeout=_COMMAND_S)
        except (BoxBroken, CommandFailed) as error:  # the host may just be switched off
            return str(error)
        return "" if result.status == 0 else str(result)

    def _settle(self, steps: Round, before: Sequence[Host], limit: float) -> Sequence[Host]:
        """Wait until there are no faults but those that may last a while; what the hosts are like then."""
        began = time.monotonic()
        while True:
            try:
                seen = [one.observe() for one in self._observers]
                faults = [*find_faults(seen), *find_down(before, seen, {one.container for one in steps})]
                problems = list(map(str, self._overdue(faults, began, limit)))
            except NotReadable as error:
                seen, faults = [], []
                problems = [str(error)] if time.monotonic() - began > limit else []
            if problems:
                raise AssertionError(self._explain(problems))
            if seen and all(fault.rule in EVENTUAL for fault in faults):
                users = {
                    address: one.id for host in seen for one in host.containers for address in one.addresses
                }
                for observer in self._observers:
                    observer.forget_taken(users)
                return seen
            time.sleep(0.1)

    def _overdue(self, faults: Iterable[Fault], began: float, limit: float) -> Iterable[Fault]:
        now = time.monotonic()
        self._since = {fault: self._since.get(fault, now) for fault in faults}
        for fault, since in self._since.items():
            if fault.rule in EVENTUAL:
                if fault.rule == "ring" and self._cut:
                    self._since[fault] = now
                if now - since > _EVENTUAL_S:
                    yield fault
            elif now - max(since, began) > limit:
                yield fault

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

    def _copy(self, host: LabHost) -> None:
        """Boot the host and a copy of it; the copy joins under a name of its own, and is removed."""
        # The copy's containers have the same `--ip`, so they take over the reservations of stopped ones.
        fixed = {
            address for container in self.seen[host.number - 1].containers for address in container.wanted
        }
        host.power_off()
        copy = copy_host(self._lab, host, len(self._hosts) + 1)
        try:
            host.boot()
            copy.boot()
            told = f"{copy.ip} is a copy of {host.name}"
            until(
                lambda: told in copy.run("weave status"), _DISRUPTED_S, f"{copy.name} says that it is a copy"
            )
            self._follow_advice(copy, copy.run("weave rejoin 2>&1", timeout=_DISRUPTED_S))
            observers = [*self._observers, Observer(copy)]
            until(lambda: _is_consistent(observers), _DISRUPTED_S, f"{copy.name} has addresses of its own")
            copy.run("docker ps -aq --filter ancestor=busybox | xargs -r docker rm -f")
            copy.run("weave reset", timeout=_DISRUPTED_S)
            self._observers[host.number - 1].forget_taken(dict.fromkeys(fixed, "the copy's container"))
        finally:
            copy.replace()  # it has the machine ID of the other one

    def _relaunch(self, host: LabHost) -> None:
        host.run("weave stop", timeout=_DISRUPTED_S)
        self._launch_on(host)

    def _lose_volume(self, host: LabHost) -> None:
        host.run("weave stop && docker volume rm weavedb", timeout=_DISRUPTED_S)
        self._observers[host.number - 1].forget_all()
        # Other hosts may have given out addresses that containers of this one have.
        self._follow_advice(host, self._launch_on(host))

    def _follow_advice(self, host: LabHost, said: str) -> None:
        """Give containers other addresses, as a command told us to."""
        for command in re.findall(r"another one: (.+)", said):
            host.sh(command)

    def _launch_on(self, host: LabHost) -> str:
        """What the launch says."""
        others = " ".join(other.ip for other in self._hosts if other is not host)
        return host.run(f"{_LAUNCH} {others} 2>&1", timeout=_DISRUPTED_S)

    def _cut_off(self, host: LabHost) -> None:
        self._cut.add(host.number)
        self._lab.partition([host], [other for other in self._hosts if other is not host])

    def _heal(self, _: LabHost) -> None:
        self._cut.clear()
        self._lab.unblock()
        # TCP retransmits ever more seldom, so a connection rests for up to as long again as it was cut.
        until(self._do_all_respond, _DISRUPTED_S, "all hosts respond again")

    def _do_all_respond(self) -> bool:
        silent = (one for host in self._hosts for one in report(host)["Router"].get("SilentPeers", ()))
        return {one["Address"] for one in silent}.isdisjoint(host.ip for host in self._hosts)


_ACTIONS: Final[Mapping[str, Callable[[Runner, LabHost], None]]] = {
    "kill-engine": Runner._kill_engine,
    "restart-engine": Runner._restart_engine,
    "reboot": Runner._reboot,
    "copy": Runner._copy,
    "relaunch": Runner._relaunch,
    "lose-volume": Runner._lose_volume,
    "isolate": Runner._cut_off,
    "heal": Runner._heal,
}


def _is_consistent(observers: Iterable[Observer]) -> bool:
    try:
        faults = find_faults([one.observe() for one in observers])
    except NotReadable:
        return False
    assert not (lasting := [str(fault) for fault in faults if fault.rule not in EVENTUAL]), lasting
    return True


def _becomes(host: LabHost, rest: Mapping[str, Any]) -> None:
    """Fail unless the host is soon as it was without containers, and say what differs."""

    def is_at_rest() -> bool:
        state = state_of(host)
        assert {kind: state[kind] for kind in rest if state[kind] != rest[kind]} == {}
        return True

    until(is_at_rest, _EVENTUAL_S, f"nothing is left on {host.name}")
