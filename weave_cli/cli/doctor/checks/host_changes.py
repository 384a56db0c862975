"""Compares this host with what the launch wrote to it and derived from it."""

from __future__ import annotations

from collections.abc import Iterator

from weave_cli.base.fixes import Safe, advise, paste
from weave_cli.cli.doctor.context import CheckContext
from weave_cli.deploy.config.launch_options import Component
from weave_cli.deploy.host_changes import list_host_changes
from weave_cli.deploy.start_advice import FIRST_LAUNCH, can_resume
from weave_cli.deploy.state_files import has_lost_units
from weave_cli.diagnosis.findings import Finding, note
from weave_cli.engine.container_values import OurContainer
from weave_cli.lifecycle.host_setup import list_missing_files


def check_host_changes(context: CheckContext) -> Iterator[Finding]:
    if context.client is None or context.config_error:
        return
    daemons: dict[Component, OurContainer | None] = {
        "router": context.router,
        "plugin": context.plugin,
        "proxy": context.proxy,
    }
    running = {
        name: daemon for name, daemon in daemons.items() if daemon and daemon.is_ours and daemon.is_running
    }
    if "router" not in running:  # its next start writes and derives everything again
        if has_lost_units(context.client, context.settings):
            yield note(
                "daemons.lost-units",
                "weave's systemd units are missing, but their data is still there",
                why="router and plugin do not start at boot",
                fix=paste(Safe.RESTORE_UNITS) if can_resume(context.config) else advise(FIRST_LAUNCH),
            )
        return
    if missing := list_missing_files("plugin" in running):
        yield note(
            "daemons.host-files",
            f"weave's settings are missing from this host: {', '.join(missing)}",
            why="after a reboot, Docker may start slowly, and other programs may block weave's interfaces",
            fix=paste(Safe.RELAUNCH),
        )
    for change in list_host_changes(context.client, context.settings, context.config, running):
        yield note(
            "daemons.host-changed",
            str(change),
            why="this host has changed since the launch",
            fix=paste(Safe.RELAUNCH),
        )
