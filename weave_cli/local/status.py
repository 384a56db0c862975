"""Reads the status of this host's daemons."""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

from weave_cli.base.settings import Settings
from weave_cli.deploy.plugin_sockets import is_plugin_listening, is_swarm_plugin_listening, read_leaks
from weave_cli.deploy.proxy_beacon import find_proxy
from weave_cli.local.router_call import call_router
from weave_cli.router_api.report.leaks import Leaks
from weave_cli.router_api.sync import RESPONSE_TIMEOUT_S

if TYPE_CHECKING:
    from weave_cli.router_api.report.reports import Report


class DaemonStatus(NamedTuple):
    """The status of the daemons other than the router."""

    has_plugin: bool
    has_swarm_plugin: bool
    leaks: Leaks | None
    """The leaked resources; None if no plugin reports any."""
    proxy: tuple[str, ...]
    """The proxy's addresses; empty if it is not running."""


def read_daemon_status(settings: Settings) -> DaemonStatus:
    has_plugin = settings.wants_plugin and is_plugin_listening()
    return DaemonStatus(
        has_plugin=has_plugin,
        has_swarm_plugin=is_swarm_plugin_listening(),
        leaks=read_leaks() if has_plugin else None,
        proxy=find_proxy() or (),
    )


def read_report(settings: Settings, timeout_s: float = RESPONSE_TIMEOUT_S) -> Report:
    """Return the router's full report. Raises RouterError if it is unreachable."""
    return call_router(lambda api: api.read_report(), settings, timeout_s)
