"""The steps of `weave rejoin`, for a host whose name or addresses now belong to another host."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from typing import Final

from weave_cli.attach.router_restore import registering_addresses
from weave_cli.base.clock import poll
from weave_cli.base.error_codes import NoticeCode
from weave_cli.base.errors import RouterError
from weave_cli.base.reporter import Reporter
from weave_cli.base.settings import Settings
from weave_cli.deploy import own_containers
from weave_cli.deploy.observation import find_component
from weave_cli.deploy.start_advice import read_start_advice
from weave_cli.engine.connection.client import Docker
from weave_cli.host.system import systemd
from weave_cli.local.router_call import call_router
from weave_cli.local.status import read_report
from weave_cli.router_api.endpoints import rejoin
from weave_cli.router_api.report.reports import Report
from weave_cli.router_api.responses import RejoinResult
from weave_cli.router_api.sync import RouterClient

_POLL_S: Final = 0.2
_START_TIMEOUT_S: Final = 60.0
_JOIN_TIMEOUT_S: Final = 60.0


def rejoin_mesh(client: Docker, settings: Settings, reporter: Reporter) -> None:
    """Reclaim the containers' addresses and report those that were lost."""
    had_ring = _has_ring(read_report(settings))
    outcome = call_router(lambda api: api.send(rejoin()), settings)
    if outcome is RejoinResult.NOTHING:
        reporter.notice("Nothing to do: this host has its own name and addresses.", NoticeCode.NOTHING_TO_DO)
        return
    api = RouterClient(settings.http_address)
    with registering_addresses(client, api, reporter):
        if outcome is RejoinResult.RENAMED:
            _restart_router(client, settings, reporter)
            _wait(api.is_ready, _START_TIMEOUT_S, "the router is not ready")
        reporter.progress("waiting for another host")
        _wait(lambda: _has_joined(api, needs_ring=had_ring), _JOIN_TIMEOUT_S, "no other host is connected")


def _restart_router(client: Docker, settings: Settings, reporter: Reporter) -> None:
    router = find_component(client, settings.router_container)
    if router is None:
        raise RouterError("the router is not running", hint=read_start_advice())
    reporter.progress("restarting the router")
    if router.is_service:
        systemd.control("restart", router.id)
    else:
        own_containers.restart_container(client, router.id)


def _has_ring(report: Report) -> bool:
    """Whether the router has an allocator whose range was divided by a first allocation."""
    return "IPAM" in report and bool(report["IPAM"]["Entries"])


def _has_joined(api: RouterClient, *, needs_ring: bool) -> bool:
    with suppress(RouterError):
        report = api.read_report()
        is_connected = any(entry["State"] == "established" for entry in report["Router"]["Connections"])
        return is_connected and (_has_ring(report) or not needs_ring)
    return False


def _wait(condition: Callable[[], bool], timeout_s: float, failure: str) -> None:
    for _ in poll(timeout_s, _POLL_S):
        if condition():
            return
    raise RouterError(
        f"after {timeout_s:.0f} s, {failure}",
        hint="See 'weave status connections'. To add a host, run 'weave connect HOST'.",
    )
