"""`weave status dns` on a terminal: one line for each address."""

from __future__ import annotations

from typing import Final

from weave_cli.base.escaping import escape_line
from weave_cli.cli.output.drawing import Colorize, align
from weave_cli.router_api.container_records import Health
from weave_cli.router_api.report.named_addresses import map_named_addresses
from weave_cli.router_api.report.reports import Report
from weave_cli.router_api.responses import NoDnsError

#: The names are last and unpadded, because one container may have many.
_HEADER: Final = ["CONTAINER", "HOST", "NETWORK", "SERVICE", "HEALTH", "ADDRESS", "NAMES"]
_HEALTH_COLUMN: Final = _HEADER.index("HEALTH")
_STYLES: Final[dict[str, str]] = {
    Health.HEALTHY: "good",
    Health.STARTING: "warn",
    Health.PAUSED: "warn",
    Health.UNHEALTHY: "bad",
}


def draw_names(report: Report, *, paint: Colorize) -> list[str]:
    """Return the table, with the replicas of a service on adjacent lines. Raises NoDnsError."""
    if "DNS" not in report:
        raise NoDnsError
    nicknames = {peer["Name"]: peer["NickName"] for peer in report["Router"]["Peers"]}
    entries = sorted(
        (row.network, row.service, ", ".join(row.names), nicknames.get(host, host), ip, owner, row.health)
        for (host, owner, ip), row in map_named_addresses(report["DNS"]).items()
    )
    rows = [_HEADER] + [
        [escape_line(cell) or "-" for cell in (owner[:12], host, network, service, health, ip, names)]
        for network, service, names, host, ip, owner, health in entries
    ]
    lines = []
    for row, padded in zip(rows, align([row[:-1] for row in rows]), strict=True):
        if style := _STYLES.get(row[_HEALTH_COLUMN]):
            padded[_HEALTH_COLUMN] = paint(padded[_HEALTH_COLUMN], style)
        lines.append("  ".join([*padded, row[-1]]))
    return lines
