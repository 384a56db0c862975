"""How a host decides between its definition of a network and a later one."""

from __future__ import annotations

from dataclasses import replace

import pytest

from tests.unit.router.networks.arbiters import INDEPENDENT, RECREATED, REMOVED, Host
from tests.unit.router.networks.updates import A
from weave_cli.router.networks.messages import NetworkUpdate


@pytest.mark.parametrize(
    ("latest", "ours", "theirs", "is_restored"),
    [
        (REMOVED, "running", "", True),
        (REMOVED, "stopped", "", False),
        (replace(REMOVED, origin=REMOVED.version), "", "", True),
        (RECREATED, "running", "stopped", True),
        (RECREATED, "running", "running", False),
        (RECREATED, "stopped", "", False),
        (replace(RECREATED, is_internal=True), "running", "", False),
        (INDEPENDENT, "", "", False),
        (INDEPENDENT, "stopped", "", True),
        (INDEPENDENT, "stopped", "running", False),
        (INDEPENDENT, "running", "running", True),
        (replace(INDEPENDENT, is_internal=True), "running", "running", False),
        (replace(INDEPENDENT, is_internal=True), "running", "stopped", True),
    ],
)
def test_a_later_change_is_undone_as_documented(latest, ours, theirs, is_restored):
    host = Host()
    host.use(ours)
    host.wait(30)
    host.meet(latest, theirs)
    host.wait(10)
    assert host.is_restored() == is_restored


@pytest.mark.parametrize("clock_error_s", [0, -300, -86400, 86400])
def test_a_removal_that_a_host_missed_waits_for_its_containers_after_a_boot(clock_error_s):
    host = Host(clock_error_s)
    host.use("stopped")
    host.meet(REMOVED)
    host.wait(10)
    host.use("running")
    host.wait(1)
    assert host.is_restored()


@pytest.mark.refrains("undo a network's removal or change")
def test_a_removal_right_after_a_boot_applies_at_once():
    host = Host()
    host.use("stopped")
    host.channel.on_broadcast(A, NetworkUpdate({}, {"shop": REMOVED}).encode(0), host.now)
    assert host.channel.networks["shop"].is_removed
