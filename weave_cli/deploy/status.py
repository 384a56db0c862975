"""Reads the status of this host's daemons."""

from __future__ import annotations

from collections.abc import Iterator
from typing import NamedTuple

from weave_cli import __version__
from weave_cli.base.error_codes import NoticeCode
from weave_cli.base.errors import RouterError
from weave_cli.base.names import image_name
from weave_cli.base.reporter import Reporter
from weave_cli.base.settings import Settings
from weave_cli.deploy.builds import SWARM_PLUGIN, find_daemons, is_outdated
from weave_cli.deploy.plugin_sockets import is_plugin_listening, is_swarm_plugin_listening, read_leaks
from weave_cli.deploy.proxy_beacon import find_proxy
from weave_cli.deploy.router_call import call_router
from weave_cli.engine import lookup
from weave_cli.router_api.report.leaks import Leaks
from weave_cli.router_api.report.reports import Report
from weave_cli.router_api.sync import RESPONSE_TIMEOUT_S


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


def list_versions(settings: Settings, reporter: Reporter) -> Iterator[tuple[str, str]]:
    """Yield component and version of each running daemon, or of the image that a launch would use."""
    daemons = find_daemons(settings)
    for component in ("router", "plugin", "proxy"):
        daemon = daemons.get(component)
        if daemon is not None and daemon.version is not None:
            # A unit has no version. The router reports its own, and both services start together.
            needs_report = daemon.is_service and is_outdated(daemon)
            yield component, _read_router_version(settings) if needs_report else daemon.version
        elif lookup.has_image(settings, image_name()):
            yield component, __version__
        else:
            reporter.notice(
                f"There is no image for the {component} yet; 'weave setup' builds it.",
                NoticeCode.IMAGE_ABSENT,
            )
    managed = lookup.find_managed(settings)
    if managed is not None and managed.version is not None:
        yield SWARM_PLUGIN, managed.version


def _read_router_version(settings: Settings) -> str:
    try:
        return read_report(settings)["Version"]
    except RouterError:
        return "unknown"
