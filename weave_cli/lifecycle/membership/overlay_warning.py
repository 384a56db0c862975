"""Warns at the end of a join if the routers are connected, but no overlay carries traffic both ways.

A connection is established at each end when that end's heartbeats arrive, so the other end's view counts too.
"""

from __future__ import annotations

from contextlib import suppress
from typing import Final

from weave_cli.base.clock import poll
from weave_cli.base.error_codes import NoticeCode
from weave_cli.base.errors import RouterError
from weave_cli.base.host_port import host_of
from weave_cli.base.reporter import Reporter
from weave_cli.diagnosis.connections import find_live_connections
from weave_cli.router_api.report.mesh import LocalConnection, Router
from weave_cli.router_api.sync import RouterClient

#: Long enough for the other router to try a second source address, which it does after 3 s.
_WAIT_S: Final = 6.0
_POLL_S: Final = 0.05


def warn_without_overlay(api: RouterClient, reporter: Reporter) -> None:
    """Return as soon as one connection works in both directions, or if there is no connection."""
    with suppress(RouterError):  # the join has succeeded, with or without this warning
        for _ in poll(_WAIT_S, _POLL_S):
            if not (warning := describe_missing_overlay(api.read_report()["Router"])):
                return
        reporter.notice(warning, NoticeCode.NO_OVERLAY)


def describe_missing_overlay(router: Router) -> str:
    """Return the warning with the likely cause; empty if there is no reason for one."""
    connections = find_live_connections(router)
    heard = _list_heard_peers(router)
    if not connections or any(_is_established(connections[name]) for name in heard & connections.keys()):
        return ""
    connection = max(connections.values(), key=_is_established)
    ip = host_of(connection["Address"])
    port = router["Port"]
    ports = f"UDP ports {port} and {port + 1}"
    if not _is_established(connection):
        cause = (
            f"UDP packets do not reach it. Open {ports} in the firewalls of both hosts and their providers."
        )
    else:
        cause = f"UDP packets reach it, but none come back. A firewall may block {ports} towards this host."
    return f"WARNING: this host is connected to {ip}, but containers cannot reach each other yet.\n{cause}"


def _is_established(connection: LocalConnection) -> bool:
    return connection["State"] == "established"


def _list_heard_peers(router: Router) -> set[str]:
    """The peers that report that their heartbeats reach this host."""
    return {
        peer["Name"]
        for peer in router["Peers"]
        for link in peer["Connections"] or ()
        if link["Name"] == router["Name"] and link["Established"]
    }
