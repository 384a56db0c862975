"""Runs the arbiter: passes it the changes of the mesh, the plugin and the exposures, and owns its timer."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from typing import Final

from weave_cli import __version__
from weave_cli.base.constants import MESH_NETWORK
from weave_cli.daemon.timers import Timer
from weave_cli.router.context import RouterContext
from weave_cli.router.networks.arbiter import NetworkArbiter
from weave_cli.router.networks.channel import NetworkChannel
from weave_cli.router.networks.definitions import next_version
from weave_cli.router.networks.host_reports import HostReport, HostReports
from weave_cli.router.networks.plugin_feed import PluginFeed
from weave_cli.router_api.network_copies import Copy
from weave_cli.router_api.report.exposures import ExposureStatus

_TICK_S: Final = 0.5


class NetworkMonitor:
    def __init__(
        self,
        context: RouterContext,
        channel: NetworkChannel,
        *,
        on_applied: Callable[[], None],
        on_sync: Callable[[], None],
    ) -> None:
        """Create the monitor, after the channel has loaded its definitions.

        on_applied: the definitions changed, and have to be stored. on_sync: see HostReports.
        """
        node = context.node
        us = node.local_peer
        self._clock = context.clock
        self._pump = context.pump.run
        self._on_applied = on_applied
        self._timer = Timer("review of networks", self._update)
        self._is_started = False
        first = HostReport(version=next_version(context.unix_time(), 0), uid=us.uid, release=__version__)
        self.reports = HostReports(us.name, first, node.uid_of, on_sync, context.to_unix)
        self.arbiter = NetworkArbiter(
            us.name, channel, self.reports, lambda: [peer.name for peer in node.peers()], context.clock()
        )
        self.feed = PluginFeed(self._set_copies)

    def start(self) -> None:
        """Call this when the data path has found the networks that containers use."""
        self._is_started = True
        self.update_soon()

    def stop(self) -> None:
        self._is_started = False
        self._timer.cancel()
        self.feed.close()

    def definitions_changed(self) -> None:
        self.arbiter.update(self._clock())
        self._apply()
        self.update_soon()

    def set_exposures(self, exposures: Iterable[ExposureStatus]) -> None:
        before = self.arbiter.exposures
        self.arbiter.exposures = {
            row["Network"] or MESH_NETWORK: {"addresses": row["Addresses"], "allowFrom": row["AllowFrom"]}
            for row in exposures
        }
        if self.arbiter.exposures != before:
            self._update()

    def update_soon(self) -> None:
        if self._is_started and self._timer.due is None:
            self._timer.start(_TICK_S)

    def _set_copies(self, copies: Mapping[str, Copy] | None) -> None:
        self.arbiter.copies = copies
        self._update()

    def _update(self) -> None:
        if not self._is_started:
            return
        if self.arbiter.update(self._clock()):
            self._apply()
        if self.arbiter.is_waiting:
            self.update_soon()
        self._pump()

    def _apply(self) -> None:
        self._on_applied()
        self.feed.advance()
