"""Doctor says which path is in use, and never warns about the bridge."""

from __future__ import annotations

from weave_cli.diagnosis.shortcut import check_shortcut
from weave_cli.router_api.report.shortcut import ShortcutObstacle


def check(*obstacles: ShortcutObstacle, flows: int = 0, is_enabled: bool = True) -> list[str]:
    findings = check_shortcut({"Enabled": is_enabled, "Flows": flows, "Obstacles": list(obstacles)})
    return [
        f"{item.verdict.name.lower()}: {item.message.removeprefix('traffic between hosts ')}"
        for item in findings
    ]


def test_each_path_is_named() -> None:
    rule: ShortcutObstacle = {"Bridge": "weave", "Code": "filtered", "Detail": "rule {0}"}
    blocked = "note: passes the bridge weave: a shortcut would skip rule {0}"
    assert check(is_enabled=False) == ["ok: passes the bridge: the shortcut is off"]
    assert check(rule) == [blocked]
    assert check(rule, flows=2) == ["ok: bypasses the bridge (active flows: 2)", blocked]
    assert check({**rule, "Code": "newer"}) == ["note: passes the bridge weave: rule {0}"]


def test_an_unfiltered_bridge_is_in_order() -> None:
    (finding,) = check_shortcut({"Enabled": True, "Flows": 0, "Obstacles": [], "IsUnneeded": True})
    assert finding.verdict.name == "OK"
    # The bridge itself may still be filtered, by its own options or by nftables' family `bridge`.
    assert finding.message.endswith("this host does not filter bridges, so it needs no shortcut")
