"""How a host decides between its definition of a network and a later one."""

from __future__ import annotations

from dataclasses import replace

import pytest

from tests.fakes.directory import AllPeersKnown, NullChannel
from tests.unit.router.networks.updates import US, A
from weave_cli.net.network_definition import Definition, fingerprint
from weave_cli.net.networks import derive_isolated_network
from weave_cli.router.networks.arbiter import NetworkArbiter
from weave_cli.router.networks.channel import NetworkChannel
from weave_cli.router.networks.host_reports import HostReport, HostReports, ReportUpdate
from weave_cli.router.networks.messages import NetworkUpdate
from weave_cli.router_api.network_copies import Copy, CopyState, Member

NOW = 1_800_000_000
OURS = Definition(version=(NOW - 3600) * 1000, origin=(NOW - 3600) * 1000, subnet="10.32.1.0/24")
RECREATED = replace(OURS, version=(NOW - 60) * 1000, subnet="10.32.2.0/24")
INDEPENDENT = replace(RECREATED, origin=RECREATED.version)
REMOVED = replace(OURS, version=RECREATED.version, is_removed=True)


class Host:
    """A host whose router has just started with OURS, and one other host."""

    def __init__(self, clock_error_s=0):
        self.now = 100.0
        self.channel = NetworkChannel(
            US,
            AllPeersKnown(),
            on_change=lambda: None,
            on_defined=lambda: self.arbiter.update(self.now),
            is_owner_away=lambda: False,
            to_unix=lambda steady: NOW + clock_error_s + steady - 100,
        )
        self.channel.restore({"shop": OURS})
        self.reports = HostReports(US, HostReport(uid=1, release="1"), lambda peer: 1, lambda: None)
        self.channel.channel = self.reports.channel = NullChannel()
        self.arbiter = NetworkArbiter(US, self.channel, self.reports, lambda: [US, A], self.now)

    def use(self, how):
        running = (Member("web"),) if how == "running" else ()
        self.arbiter.copies = {"shop": Copy(CopyState.READY, OURS.version, (), running, how == "stopped")}
        self.channel.set_ours([derive_isolated_network("name:shop").vni] if running else [], self.now)

    def meet(self, latest, how=""):
        used = {how: frozenset({fingerprint("shop", latest)})} if how else {}
        report = HostReport(version=1, uid=1, release="1", **used)
        self.reports.on_gossip(ReportUpdate({A: report}).encode(0), self.now)
        self.channel.on_gossip(NetworkUpdate({}, {"shop": latest}).encode(0), self.now)

    def wait(self, seconds):
        for _ in range(seconds):
            self.now += 1
            self.arbiter.update(self.now)

    def is_restored(self):
        return fingerprint("shop", self.channel.latest["shop"]) == fingerprint("shop", OURS)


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
