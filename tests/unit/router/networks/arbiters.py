"""A host with an arbiter, and definitions for it to judge."""

from __future__ import annotations

from dataclasses import replace

from tests.fakes.directory import AllPeersKnown, NullChannel
from tests.unit.router.networks.updates import US, A
from weave_cli.net.network_definition import Definition, fingerprint
from weave_cli.net.networks import derive_isolated_network
from weave_cli.router.networks.arbiter import NetworkArbiter
from weave_cli.router.networks.channel import NetworkChannel
from weave_cli.router.networks.host_reports import HostReport, HostReports, ReportUpdate
from weave_cli.router.networks.messages import NetworkUpdate
from weave_cli.router_api.network_copies import ConnectedContainer, Copy, CopyState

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
        running = (ConnectedContainer("web"),) if how == "running" else ()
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
