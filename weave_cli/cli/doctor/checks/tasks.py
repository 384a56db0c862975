"""Names the daemons' background tasks that keep failing."""

from __future__ import annotations

from collections.abc import Iterator

from weave_cli.cli.doctor.context import CheckContext
from weave_cli.cli.doctor.daemon_commands import format_log
from weave_cli.cli.doctor.findings import Finding, warning


def check_tasks(context: CheckContext) -> Iterator[Finding]:
    containers = {"router": context.router, "plugin": context.plugin, "proxy": context.proxy}
    for entry in context.report.get("FailingTasks", ()) if context.report else ():
        daemon = entry["Daemon"]
        log = format_log(containers.get(daemon), "weave" if daemon == "router" else f"weave{daemon}")
        yield warning(
            "daemons.task",
            f"the {daemon}'s task '{entry['Task']}' keeps failing: {entry['Error']}",
            why="its work is not done, although it is restarted every few seconds",
            fix=f"{log}  # shows the traceback; this warning ends a minute after the last failure",
        )
