"""`weave status dns` on a terminal: one line for each address."""

from __future__ import annotations

from typing import Final

from rich.text import Text

from weave_cli.cli.output.rendering import make_long_table, render, styled
from weave_cli.diagnosis.host_states import list_hosts
from weave_cli.diagnosis.limited_names import describe_name_limit, read_names
from weave_cli.diagnosis.services import UNREACHABLE, assess_addresses, find_unreachable
from weave_cli.router_api.container_records import Health
from weave_cli.router_api.report.reports import Report
from weave_cli.router_api.responses import NoDnsError

#: The names are last, because one container may have many.
_HEADER: Final = ["CONTAINER", "HOST", "NETWORK", "SERVICE", "HEALTH", "ADDRESS", "NAMES"]
_STYLES: Final[dict[str, str]] = {
    Health.HEALTHY: "good",
    Health.STARTING: "warn",
    Health.PAUSED: "warn",
    Health.STOPPING: "warn",
    Health.UNHEALTHY: "bad",
    UNREACHABLE: "bad",
}


def style_health(health: str) -> Text:
    return styled(health, _STYLES.get(health, ""))


def draw_names(report: Report, *, colour: bool = False) -> list[str]:
    """Return the table, with the replicas of a service on adjacent lines. Raises NoDnsError."""
    if (dns := read_names(report)) is None:
        raise NoDnsError
    nicknames = {peer["Name"]: peer["NickName"] for peer in report["Router"]["Peers"]}
    unreachable = find_unreachable(list_hosts(report))
    entries = sorted(
        (row.network, row.service, ", ".join(row.names), nicknames.get(host, host), ip, owner, row.health)
        for (host, owner, ip), row in assess_addresses(dns, unreachable).items()
    )
    rows: list[list[str | Text]] = [[*_HEADER]]
    for network, service, names, host, ip, owner, health in entries:
        cells: list[str | Text] = [owner[:12], host, network, service, style_health(health), ip, names]
        rows.append([cell or "-" for cell in cells])
    lines = render(make_long_table(rows), colour=colour)
    return [*lines, "", limit] if (limit := describe_name_limit(report)) else lines
