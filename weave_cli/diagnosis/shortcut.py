"""Reports whether traffic between hosts takes the shortcut around the bridge."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from weave_cli.diagnosis.findings import Finding, note, ok
from weave_cli.router_api.report.shortcut import ObstacleCode, ShortcutReport

_CODE: Final = "connections.shortcut"
_REASONS: Final[dict[str, str]] = {
    ObstacleCode.FILTERED: "a shortcut would skip {}",
    ObstacleCode.TRACKED: "br_netfilter tracks its connections for `weave expose` or `weave attach-bridge`",
    ObstacleCode.CAPTURED: "it is in promiscuous mode, as during a packet capture",
    ObstacleCode.UNSUPPORTED: "the kernel refuses the shortcut's tc filters: {}",
}


def check_shortcut(report: ShortcutReport) -> Iterator[Finding]:
    """Report whether traffic takes the shortcut past the bridge.

    The bridge is slower but equivalent, so nothing here is a warning.
    """
    if not report["Enabled"]:
        yield ok(_CODE, "traffic between hosts passes the bridge: the shortcut is off")
    elif report.get("IsUnneeded"):
        reason = "this host does not filter bridges, so it needs no shortcut"
        yield ok(_CODE, f"traffic between hosts passes the bridge: {reason}")
    elif report["Flows"] or not report["Obstacles"]:
        yield ok(_CODE, f"traffic between hosts bypasses the bridge (active flows: {report['Flows']})")
    for obstacle in report["Obstacles"]:
        reason = _REASONS.get(obstacle["Code"], "{}").format(obstacle["Detail"])
        yield note(_CODE, f"traffic between hosts passes the bridge {obstacle['Bridge']}: {reason}")
