"""Names the daemons' background tasks that keep failing."""

from __future__ import annotations

from collections.abc import Iterator

from weave_cli.cli.doctor.context import CheckContext
from weave_cli.cli.doctor.daemon_commands import format_log
from weave_cli.cli.doctor.findings import Finding, warning
from weave_cli.deploy.launch_options import COMPONENTS, container_name


def check_tasks(context: CheckContext) -> Iterator[Finding]:
    containers = {"router": context.router, "plugin": context.plugin, "proxy": context.proxy}
    names: dict[str, str] = {daemon: container_name(daemon, context.settings) for daemon in COMPONENTS}
    for entry in context.report.get("FailingTasks", ()) if context.report else ():
        daemon = entry["Daemon"]
        log = format_log(containers[daemon], names[daemon])
        yield warning(
            "daemons.task",
            f"the {daemon}'s task '{entry['Task']}' keeps failing: {entry['Error']}",
            why="its work is not done, although it is restarted every few seconds",
            fix=f"{log}  # shows the traceback; this warning ends a minute after the last failure",
        )
