"""Hints name the log that this host has."""

from __future__ import annotations

import pytest

from weave_cli.cli.registry import suggest_command
from weave_cli.deploy.systemd.service_units import PLUGIN_UNIT, ROUTER_UNIT, UNIT_HEADER
from weave_cli.deploy.systemd.services import format_log_command
from weave_cli.host.system import systemd


@pytest.mark.parametrize(
    ("units", "router", "plugin"),
    [
        ((), "docker logs weave", "docker logs weaveplugin"),
        ((ROUTER_UNIT,), "journalctl -u weave-router.service", "docker logs weaveplugin"),
        (
            (ROUTER_UNIT, PLUGIN_UNIT),
            "journalctl -u weave-router.service",
            "journalctl -u weave-plugin.service",
        ),
    ],
)
def test_services_log_to_the_journal(monkeypatch, tmp_path, units, router, plugin) -> None:
    monkeypatch.setattr(systemd, "UNITS", tmp_path)
    for unit in units:
        (tmp_path / unit).write_text(UNIT_HEADER)
    assert format_log_command("weave") == suggest_command("logs") == router
    assert format_log_command("weaveplugin") == plugin
    assert format_log_command("weaveproxy") == "docker logs weaveproxy"
