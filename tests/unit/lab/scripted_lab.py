"""Runs the real runner of the random steps on invented results and observations."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from types import SimpleNamespace
from unittest.mock import Mock, patch

from tests.lab.addresses import step_runner
from tests.lab.addresses.consistency import Host
from tests.lab.addresses.observation import Observer
from tests.lab.addresses.random_steps import parse_rounds
from tests.lab.harness.shell import Result


class ScriptedLab:
    """Three hosts whose actions do nothing. Time passes only while the runner sleeps."""

    def __init__(self, hosts: Sequence[Host]) -> None:
        self.now = 0.0
        self.observations = [hosts]
        """What the next observations show. The last one stays."""
        self.logs: dict[str, str] = {}
        self.failed_joins: list[str] = []
        """Like the logs, these are on host1."""
        self._results: Mapping[str, tuple[int, str]] = {}
        machines = [self._make_machine(number) for number in (1, 2, 3)]
        with patch.object(step_runner, "Observer", self._make_observer):
            self._runner = step_runner.Runner(Mock(), machines)
        self._runner.seen = hosts

    def play(self, text: str, output: str = "", status: int = 1) -> None:
        """Run the rounds. With an output, the first step of the last round prints it and has the status."""
        rounds = parse_rounds(text)
        self._results = {rounds[-1][0].command: (status, output)} if output else {}
        report = {"Router": {"Connections": [{"State": "established"}]}, "IPAM": {}}
        clock = SimpleNamespace(monotonic=lambda: self.now, sleep=self._sleep)
        with patch.multiple(step_runner, time=clock, report=lambda _: report):
            for steps in rounds:
                self._runner.run(steps)

    def _sleep(self, seconds: float) -> None:
        self.now += seconds

    def _make_machine(self, number: int) -> Mock:
        def sh(command: str, timeout: float = 0) -> Result:
            status, output = self._results.get(command, (0, ""))
            return Result(host=machine.name, command=command, stdout="", stderr=output, status=status)

        machine = Mock(number=number, sh=sh)
        machine.name = f"host{number}"
        machine.failed_joins.take = lambda: self.failed_joins if number == 1 else []
        return machine

    def _make_observer(self, machine: Mock) -> Mock:
        def observe() -> Host:
            hosts = self.observations[0]
            if machine.number == len(hosts) and len(self.observations) > 1:
                del self.observations[0]
            host: Host = hosts[machine.number - 1]
            return host

        return Mock(Observer, observe=observe, read_logs=lambda: self.logs if machine.number == 1 else {})
