"""Names the containers from which Docker 29.0 to 29.9 have deleted a network that failed to connect.

Docker keeps no record of the deletion, but there are two traces: the error of the last start, and the network
mode, which still names the container's first network. Another network of a container that has started since
leaves no trace. The loss outlasts an upgrade of Docker, but the error of a later engine means no loss.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Iterator, Mapping
from typing import Final

from weave_cli.attach.records import read_project
from weave_cli.base.constants import PLUGIN_DRIVERS, PROJECT_LABEL
from weave_cli.base.escaping import quote_argument, quote_word
from weave_cli.base.fixes import decide
from weave_cli.base.settings import is_older
from weave_cli.diagnosis.findings import Finding, note
from weave_cli.engine.api_types import ContainerRow
from weave_cli.engine.connection.client import Docker, read_engine_facts
from weave_cli.engine.container_values import read_labels, read_row_name
from weave_cli.engine.lookup import inspect_rows, list_container_rows, list_network_rows
from weave_cli.engine.network_references import find_network_id, read_by_name, read_mode
from weave_cli.router_api.discovery import SERVICE_LABEL

_DELETES_SINCE: Final = "29.0"
_KEEPS_SINCE: Final = "29.10"
#: Docker adds the interface on docker_gwbridge, with the published ports, as a part of the same step.
_FAILED_JOIN: Final = re.compile(r"NetworkDriver\.Join\b| on GW Network failed")
_CAUSE: Final = (
    "if connecting it fails at a start, Docker 29.0 to 29.9 delete it, with its aliases and fixed address"
)


def check_lost_networks(client: Docker, cut_off: Collection[tuple[str, str]] = ()) -> Iterator[Finding]:
    """cut_off: the projects and services that weave has disconnected on purpose."""
    version = read_engine_facts(client).version
    if is_older(version, _DELETES_SINCE):
        return
    networks = list_network_rows(client)
    names = {network["Id"]: network["Name"] for network in networks}
    ours = {network["Name"] for network in networks if network["Driver"] in PLUGIN_DRIVERS}
    rows = list_container_rows(client, all=True)
    failed = {
        details["Id"]
        for details in inspect_rows(client, filter(_may_have_failed, rows)).details
        if _FAILED_JOIN.search(details["State"].get("Error") or "")
    }
    for row in filter(read_row_name, reversed(rows)):
        if (read_labels(row).get(PROJECT_LABEL), read_labels(row).get(SERVICE_LABEL)) in cut_off:
            continue
        missing = _find_missing(row, names, ours)
        if missing or (row["Id"] in failed and is_older(version, _KEEPS_SINCE)):
            yield _describe(row, missing, has_failed=row["Id"] in failed)


def _find_missing(row: ContainerRow, names: Mapping[str, str], ours: Collection[str]) -> str:
    """Return the weave network on which the container was created, if it is no longer on it."""
    network = names.get(find_network_id(read_mode(row), names) or "", "")
    return network if network in ours and network not in read_by_name(row, names) else ""


def _may_have_failed(row: ContainerRow) -> bool:
    return row.get("State") in ("created", "exited") and not row["Status"].startswith("Exited (0)")


def _describe(row: ContainerRow, network: str, *, has_failed: bool) -> Finding:
    """network: empty if it is unknown."""
    name = read_row_name(row)
    labels = row.get("Labels") or {}
    service = labels.get(SERVICE_LABEL) if read_project(labels) else None
    alias = f"--alias={quote_word(service)} " if service else ""
    connect = f"docker network connect {alias}{quote_argument(network) if network else 'NETWORK'} {name}"
    commands = f"{connect} && docker start {name}" if has_failed else connect
    cost = "Other containers there can then reach it. Add any other --alias or --ip that it had"
    fix = decide(cost, commands)
    if not network:
        seen = f"container {name} has lost a network at its last start"
        return note("plugin.lost-network", seen, why=_CAUSE, fix=fix)
    return note(
        "plugin.lost-network",
        f"container {name} is no longer on network {network}, on which it was created",
        why=_CAUSE if has_failed else f"{_CAUSE}; ignore this if you have disconnected the container",
        fix=fix,
    )
