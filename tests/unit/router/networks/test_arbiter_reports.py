"""What the arbiter reports about this host, and how long it waits for others."""

from dataclasses import replace
from unittest.mock import Mock

import pytest

from tests.unit.router.networks.arbiters import INDEPENDENT, OURS, RECREATED, REMOVED, Host
from tests.unit.router.networks.updates import A
from weave_cli.net.network_definition import fingerprint
from weave_cli.net.networks import derive_isolated_network
from weave_cli.router.networks.messages import NetworkUpdate, Presence
from weave_cli.router_api.network_copies import ConnectedContainer, Copy, CopyState

_VNI = derive_isolated_network("name:shop").vni
_RUNNING = (ConnectedContainer("web"),)


def start(how):
    host = Host()
    host.use(how)
    host.wait(30)
    return host


def hear_without_report(host, latest, *, has_containers=False):
    """Hear from a host with an earlier release."""
    peers = {A: Presence(1, frozenset({_VNI}))} if has_containers else {}
    host.channel.on_gossip(NetworkUpdate(peers, {"shop": latest}).encode(0), host.now)


def count_seconds(host, condition):
    for seconds in range(60):
        if condition():
            return seconds
        assert host.arbiter.is_waiting
        host.wait(1)
    return None


@pytest.mark.parametrize(("hear", "seconds"), [(Host.meet, 2), (hear_without_report, 5)])
def test_a_conflict_waits_longer_while_reports_are_missing(hear, seconds):
    host = start("running")
    hear(host, RECREATED)
    assert count_seconds(host, host.is_restored) == seconds


@pytest.mark.parametrize(
    ("latest", "ours", "is_restored"),
    [(RECREATED, "running", False), (INDEPENDENT, "running", True), (INDEPENDENT, "stopped", False)],
)
def test_containers_on_an_earlier_release_may_use_the_later_definition(latest, ours, is_restored):
    host = start(ours)
    hear_without_report(host, latest, has_containers=True)
    host.wait(10)
    assert host.is_restored() == is_restored


def test_a_removal_is_undone_for_containers_on_an_earlier_release_and_announced_twice():
    host = start("")
    hear_without_report(host, REMOVED, has_containers=True)
    host.channel.channel = Mock()
    assert count_seconds(host, host.is_restored) == 5
    host.wait(40)
    assert host.channel.channel.broadcast.call_count == 2
    assert not host.arbiter.is_waiting


def test_a_host_that_has_just_started_waits_20_s_for_its_containers():
    host = Host()
    host.meet(REMOVED)
    assert count_seconds(host, lambda: not host.channel.held) == 21


def test_an_update_says_whether_it_has_changed_a_definition():
    host = start("running")
    host.meet(RECREATED)
    assert [host.arbiter.update(host.now + seconds) for seconds in (1, 2, 3)] == [False, True, False]


def test_a_definition_that_has_lost_is_held_until_the_plugin_has_replaced_it():
    host = start("running")
    host.meet(RECREATED, "running")
    host.wait(10)
    assert host.channel.held["shop"] == (OURS, fingerprint("shop", RECREATED))
    host.arbiter.copies = {"shop": Copy(CopyState.READY, RECREATED.version, running=_RUNNING)}
    host.wait(1)
    assert not host.channel.held


@pytest.mark.parametrize(
    ("copy", "is_present", "is_exposed", "use"),
    [
        (Copy(CopyState.READY, running=_RUNNING, has_stopped=True), True, False, "running"),
        (Copy(CopyState.READY, running=_RUNNING), False, False, ""),
        (Copy(CopyState.READY), True, False, ""),
        (Copy(CopyState.READY), True, True, "running"),
        (Copy(CopyState.READY, has_stopped=True), False, False, "stopped"),
        (Copy(CopyState.NAME_TAKEN, running=_RUNNING, has_stopped=True), True, False, ""),
        (None, True, False, "running"),
    ],
)
def test_the_report_says_how_this_host_uses_a_network(copy, is_present, is_exposed, use):
    host = start("running" if is_present else "")
    host.arbiter.copies = copy and {"shop": copy._replace(version=OURS.version)}
    host.arbiter.exposures = {"shop": {"addresses": [], "allowFrom": []}} if is_exposed else {}
    host.wait(1)
    report = host.reports.ours
    assert (bool(report.running), bool(report.stopped)) == (use == "running", use == "stopped")
    assert not report.problems or copy.state is CopyState.NAME_TAKEN


def test_a_removed_network_is_not_reported_as_used():
    host = start("stopped")
    host.meet(REMOVED)
    host.wait(1)
    assert not host.reports.ours.stopped


def test_a_failure_is_reported_at_once_and_a_delay_after_30_s():
    host = start("")
    failed = Copy(CopyState.FAILED, OURS.version, ("error",))
    host.arbiter.copies = {"shop": failed}
    host.wait(1)
    assert host.reports.ours.problems == {"shop": failed}
    host.arbiter.copies = {"shop": failed._replace(version=1)}
    host.wait(1)
    assert count_seconds(host, lambda: host.reports.ours.problems) == 30
    assert host.reports.ours.problems == {"shop": Copy(CopyState.PENDING, version=1)}


@pytest.mark.parametrize(("used", "uses_latest"), [(RECREATED, True), (replace(OURS, version=1), False)])
def test_a_host_follows_if_its_containers_use_only_the_latest_definitions(used, uses_latest):
    host = start("")
    assert host.arbiter.uses_latest(A)
    host.meet(used, "running")
    hear_without_report(host, RECREATED)
    assert host.arbiter.uses_latest(A) == uses_latest
