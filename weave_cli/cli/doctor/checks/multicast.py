"""Finds containers whose multicast route was chosen without knowing whether they are on a LAN."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import suppress
from typing import Final

from weave_cli.base.constants import GLOBAL_DRIVER
from weave_cli.cli.doctor.context import CheckContext
from weave_cli.deploy.config import flags
from weave_cli.diagnosis.findings import Finding, note
from weave_cli.engine.container_values import RunningContainer
from weave_cli.engine.lan_networks import map_multicast_lan_members
from weave_cli.engine.lookup import list_network_rows
from weave_cli.engine.restarts.restart_advice import advise_on_restart
from weave_cli.host.netlink.routes import read_multicast_prefixes, uses_reserved_addresses
from weave_cli.net.network_config import parse_config

_FALLBACK_PREFIX: Final = 3


def check_multicast(context: CheckContext, containers: Sequence[RunningContainer]) -> Iterator[Finding]:
    on_lan = map_multicast_lan_members(context.docker)
    if not on_lan:
        return
    networks = _list_fallback_networks(context) & set[str]().union(*on_lan.values())
    diverted = []
    unrouted = []
    for container in containers:
        with suppress(OSError):  # it has stopped
            prefixes = read_multicast_prefixes(container.pid)
            if container.name in on_lan:
                if _FALLBACK_PREFIX in prefixes:
                    diverted.append(container.name)
            elif not prefixes and any(endpoint.network_id in networks for endpoint in container.endpoints):
                unrouted.append(container.name)
    if diverted:
        yield note(
            "containers.multicast",
            f"multicast and broadcasts go to a weave network instead of the LAN in {', '.join(diverted)}",
            why="the plugin did not know of the LAN when it added the route; device discovery fails",
            fix=advise_on_restart(context.docker, diverted),
        )
    if unrouted:
        yield note(
            "containers.multicast",
            f"the weave network's multicast route is missing in {', '.join(unrouted)}",
            why="while Docker starts, the plugin cannot tell them from containers that are also on a LAN;"
            " that matters only for programs that use multicast",
            fix=advise_on_restart(context.docker, unrouted),
        )


def _list_fallback_networks(context: CheckContext) -> set[str]:
    if flags.NO_MULTICAST_ROUTE in context.config.values("plugin") or uses_reserved_addresses():
        return set()
    return {
        row["Id"]
        for row in list_network_rows(context.docker)
        if row["Driver"] == GLOBAL_DRIVER
        and parse_config(GLOBAL_DRIVER, row["Id"], row.get("Options") or {}).wants_fallback_route
    }
