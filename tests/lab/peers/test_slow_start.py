"""A router with little CPU time takes many seconds to start, during which its timers already run."""

from __future__ import annotations

import time

import pytest

from tests.lab.harness.hosts import LabHost
from tests.lab.helpers.checks import until
from tests.lab.helpers.operations import report, wait_for_connections


@pytest.mark.night
def test_slow_restart_of_an_invited_host_keeps_its_only_target(two_hosts: tuple[LabHost, LabHost]) -> None:
    server, home = two_hosts
    server.run("weave launch --encrypt", timeout=120)
    home.run(f"weave launch --join {server.run('weave invite -q')}", timeout=120)
    targets = home.run("weave status targets").split()
    assert len(targets) == 1

    home.run("docker update --cpus 0.1 weave && docker restart weave", timeout=120)
    wait_for_connections(home, 1, timeout=240)
    home.run("docker update --cpus 1 weave")
    # A member that a probe has found is a target for 10 s.
    deadline = time.monotonic() + 15
    until(lambda: not report(home)["Router"]["Targets"] or time.monotonic() > deadline, 60, "probes are over")
    assert report(home)["Router"]["Targets"] == targets

    home.run("docker restart weave")
    wait_for_connections(home, 1, timeout=60)
    assert report(home)["Router"]["Targets"] == targets
