"""The last release as a reference: what succeeded with it succeeds now, and doctor finds nothing worse."""

from __future__ import annotations

import json
import sys
from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from typing import Final, NamedTuple

import pytest

from tests.lab.addresses.random_steps import Step
from tests.lab.harness.hosts import LabHost
from tests.lab.helpers.checks import until
from tests.lab.helpers.operations import at_once, established
from tests.lab.helpers.other_builds import OTHER, install_release
from tests.lab.upgrades.operator_steps import BOOT, DOCTOR, OFF, Operator
from tests.releases import RELEASES

_COMMAND_S: Final = 300
#: How long doctor's findings may last after a change.
_SETTLE_S: Final = 90
_REFERENCE_SETTLE_S: Final = 10


class Diagnosis(NamedTuple):
    """Doctor's exit status, and the texts of its warnings and failures by code."""

    status: int
    problems: Mapping[str, str]


class Player:
    """Runs steps with one build."""

    def __init__(self, hosts: Sequence[LabHost], prefix: str = "") -> None:
        self._hosts = hosts
        self._prefix = prefix
        self.launched: list[LabHost] = []

    def play(self, step: Step) -> str:
        """Run a step, and wait until the running routers are connected. Returns the error, if any."""
        host = self._hosts[step.host - 1]
        if step.is_action:
            {OFF: host.power_off, BOOT: host.boot}[step.command]()
        elif (result := host.sh(self._prefix + step.command, timeout=_COMMAND_S)).status:
            return str(result)
        arrives = step.command == BOOT or "weave launch" in step.command
        leaves = step.command == OFF or "weave stop" in step.command or "weave reset" in step.command
        if arrives:
            self.launched.append(host)
        elif leaves:
            self.launched.remove(host)
        if arrives or leaves or "weave relaunch" in step.command:
            until(self._are_connected, _COMMAND_S, f"the routers are connected after {step}")
        if arrives or "weave relaunch" in step.command:
            until(lambda: self._has_networks(host), _COMMAND_S, f"{host.name} has all networks")
        return ""

    def diagnose(self, host: LabHost) -> Diagnosis:
        result = host.sh(f"{self._prefix}weave doctor -o json", timeout=_COMMAND_S)
        findings = json.loads(result.stdout)["data"]["findings"]
        problems = {row["code"]: row["seen"] for row in findings if row["verdict"] in ("warning", "failure")}
        return Diagnosis(result.status, problems)

    def _are_connected(self) -> bool:
        return all(established(host) == len(self.launched) - 1 for host in self.launched)

    def _has_networks(self, host: LabHost) -> bool:
        command = (
            "docker network ls --filter driver=weave --filter driver=weavemesh --format {{.Name}} | sort"
        )
        return len({other.run(command) for other in (host, self.launched[0])}) == 1


class Outcome(NamedTuple):
    step: Step
    diagnoses: Mapping[LabHost, Diagnosis] = {}


def _record(player: Player, steps: Iterable[Step]) -> list[Outcome]:
    """Return the steps that have succeeded. The others are not repeated, so that both runs stay alike."""
    outcomes = []
    for step in steps:
        if step.command == DOCTOR:
            hosts = player.launched
            diagnoses = at_once(*(lambda host=host: _diagnose_settled(player, host) for host in hosts))
            outcomes.append(Outcome(step, dict(zip(hosts, diagnoses, strict=True))))
            _show(f"doctor: {[(entry.status, *entry.problems) for entry in diagnoses]}")
        elif player.play(step):
            _show(f"failed: {step}")
        else:
            _show(str(step))
            outcomes.append(Outcome(step))
    return outcomes


def _diagnose_settled(player: Player, host: LabHost) -> Diagnosis:
    """The best of several diagnoses, since a passing warning would excuse a lasting one."""
    seen: list[Diagnosis] = []

    def is_healthy() -> bool:
        seen.append(player.diagnose(host))
        return not seen[-1].status

    with suppress(AssertionError):
        until(is_healthy, _REFERENCE_SETTLE_S, "doctor finds nothing", every=5)
    return min(seen, key=lambda diagnosis: diagnosis.status)


def _replay(player: Player, outcomes: Iterable[Outcome]) -> None:
    for step, diagnoses in outcomes:
        _show(f"again: {step}")
        if step.command == DOCTOR:
            at_once(*(lambda entry=entry: _check_doctor(player, *entry) for entry in diagnoses.items()))
        else:
            assert not player.play(step), "the last release could do this"


def _check_doctor(player: Player, host: LabHost, reference: Diagnosis) -> None:
    def is_no_worse() -> bool:
        diagnosis = player.diagnose(host)
        assert diagnosis.status <= reference.status, diagnosis
        return True

    until(is_no_worse, _SETTLE_S, f"doctor on {host.name} finds nothing worse than {reference}", every=5)


def _show(line: str) -> None:
    sys.stdout.write(f"{line}\n")


@pytest.mark.night
@pytest.mark.timeout(3600)
def test_what_worked_in_the_last_release_still_works(three_hosts, pytestconfig):
    try:
        for host in three_hosts:
            install_release(host, RELEASES[-1])
        at_once(*(lambda host=host: host.run(f"{OTHER} setup", timeout=_COMMAND_S) for host in three_hosts))
        reference = Player(three_hosts, f'weave() {{ {OTHER} "$@"; }}; ')
        outcomes = _record(reference, Operator(pytestconfig.getoption("--seed")).plan())
    finally:
        for host in three_hosts:
            host.replace()
    assert any("docker run" in outcome.step.command for outcome in outcomes), "the reference run has failed"
    _replay(Player(three_hosts), outcomes)
