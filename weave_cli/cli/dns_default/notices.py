"""What `weave dns-default enable` says about its effect on containers."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress
from typing import Final

from weave_cli.base.clock import poll
from weave_cli.base.errors import RouterError, WeaveError
from weave_cli.base.reporter import Reporter
from weave_cli.base.settings import Settings
from weave_cli.cli.dns_default import side_effects
from weave_cli.diagnosis.limited_names import describe_name_limit
from weave_cli.engine.connection.client import open_docker
from weave_cli.engine.lookup import inspect_rows, list_container_rows
from weave_cli.router_api.sync import RouterClient

#: The plugin copies the record for the router every 2 s, and the router reads it every second.
_ADOPTION_LIMIT_S: Final = 8.0
_POLL_INTERVAL_S: Final = 0.5


def report_cut_off(settings: Settings, servers: Sequence[str], reporter: Reporter) -> None:
    """Name the containers that cannot reach weaveDNS, which is the first of Docker's `servers`."""
    address, *fallbacks = servers
    try:
        docker = open_docker(settings)
        containers = inspect_rows(docker, list_container_rows(docker, all=True)).details
        names = side_effects.list_cut_off(docker, containers, address)
    except (WeaveError, OSError) as error:
        reporter.notice(f"WARNING: cannot check whether all containers can reach weaveDNS: {error}")
        return
    if names:
        reporter.notice(
            f"WARNING: containers on a macvlan or ipvlan network cannot reach weaveDNS: {', '.join(names)}."
            f" With this setting, {side_effects.describe_delay(fallbacks)}."
            f" {side_effects.advise_own_server(fallbacks)}"
        )


def report_name_limit(settings: Settings, reporter: Reporter) -> None:
    with suppress(RouterError):  # it is not running
        if text := describe_name_limit(RouterClient(settings.http_address).read_report()):
            reporter.notice(text)


def confirm_upstream(settings: Settings, servers: Sequence[str], reporter: Reporter) -> None:
    """Wait until a running weaveDNS uses the replaced servers, so that no query bypasses them later."""
    listed = ", ".join(servers)
    if not _wait_for_upstream(settings, servers):
        reporter.notice(
            f"WARNING: weaveDNS does not forward to {listed} yet, because the plugin is stopped or a daemon"
            " runs another build. Run 'weave relaunch' before you restart Docker."
        )
    elif any(map(side_effects.responds, servers)):
        reporter.notice(f"weaveDNS forwards other names to {listed}, which containers have used until now.")
    else:
        reporter.notice(
            f"WARNING: weaveDNS forwards other names to {listed}, but this host gets no response from there."
            " Lookups in containers will be slow or fail. A host cannot reach its own macvlan containers."
        )


def _wait_for_upstream(settings: Settings, servers: Sequence[str]) -> bool:
    router = RouterClient(settings.http_address)
    with suppress(RouterError):  # it is not running
        for _ in poll(_ADOPTION_LIMIT_S, _POLL_INTERVAL_S):
            dns = router.read_report().get("DNS")
            if not dns or list(dns["Upstream"]) == list(servers):
                return True
        return False
    return True
