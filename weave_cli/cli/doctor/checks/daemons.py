"""Checks that the router, plugin and proxy are running, stable and responsive."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace

from weave_cli.base.constants import PLUGIN_CONTAINER
from weave_cli.base.fixes import Safe, advise, decide, paste
from weave_cli.base.plurals import format_count
from weave_cli.cli.doctor.checks.stored_config import check_managed, explain_config_error, explain_pending
from weave_cli.cli.doctor.context import CheckContext
from weave_cli.cli.doctor.daemon_commands import format_log, format_restart, format_start
from weave_cli.deploy.config.launch_options import COMPONENTS, container_name
from weave_cli.deploy.host_state import Pending
from weave_cli.deploy.plugin_sockets import is_plugin_listening, is_swarm_plugin_listening
from weave_cli.deploy.proxy_beacon import find_proxy
from weave_cli.diagnosis.daemons import check_waiting, explain_failing_task
from weave_cli.diagnosis.findings import Finding, failure, note, ok, warning
from weave_cli.engine.container_values import OurContainer
from weave_cli.router_api.report.reports import Report


def check_daemons(context: CheckContext) -> Iterator[Finding]:
    if error := context.config_error:
        yield explain_config_error(error)
    yield from (explain_pending(item) for item in context.pending if item.missing is None)
    missing: dict[str, Pending] = {item.missing: item for item in context.pending if item.missing}
    for component, container, is_ready, is_wanted in (
        ("router", context.router, context.report is not None and context.report["Ready"], True),
        ("plugin", context.plugin, is_plugin_listening(), context.settings.wants_plugin),
        ("proxy", context.proxy, find_proxy() is not None, False),
    ):
        if container is not None:
            yield from _check_daemon(context, component, container, is_ready=is_ready)
        elif component in missing:
            yield explain_pending(missing[component])
        elif is_wanted and context.client is None:
            yield note(f"daemons.{component}", f"the {component} was not checked: needs Docker")
        elif is_wanted:
            yield note(
                f"daemons.{component}",
                f"the {component} "
                + ("is stopped" if component in context.config.daemons else "has not been launched"),
                fix=format_start(context, component),
            )
    if managed := context.managed:
        yield from check_managed(managed, is_ready=managed.is_enabled and is_swarm_plugin_listening())
    if context.report:
        yield from _add_logs(context, context.report)


def _check_daemon(
    context: CheckContext, component: str, container: OurContainer, *, is_ready: bool
) -> Iterator[Finding]:
    """Check that a daemon is running and ready.

    `is_ready` means that the daemon responds and has finished starting.
    """
    code = f"daemons.{component}"
    daemon = f"the {component}"
    name = container.name
    if not container.is_ours:
        yield failure(
            code,
            f"the name {name} is taken by a container that weave did not create",
            why=f"{daemon} cannot be launched",
            fix=decide("What refers to it by name loses it", f"docker rename {name} {name}-old"),
        )
        return
    supervisor, kind = ("systemd", "service") if container.is_service else ("Docker", "container")
    log = format_log(container)
    restart = format_restart(container)
    if not container.is_running:
        yield failure(
            code,
            f"{kind} {name} is {container.status}",
            why="no new addresses, names or connections are available until it runs",
            fix=paste(Safe.UNPAUSE_DAEMON, name)
            if container.status == "paused"
            else log + (restart if container.is_service else format_start(context, component)),
        )
    elif not is_ready:
        cause = ": it hangs, or is overloaded" if component == "router" and context.router_hangs else ""
        yield failure(
            code,
            f"{kind} {name} is running, but {daemon} does not respond{cause}",
            why="weave commands and docker run will wait for it",
            fix=log + restart,
        )
    else:
        yield ok(code, f"{daemon} is running")
    if container.restart_count > 0:
        yield warning(
            f"{code}-restarts",
            f"{supervisor} has restarted {kind} {name} {format_count(container.restart_count, 'time')}",
            why="it crashed; see its log",
            fix=log + advise("once the cause is fixed, reset the count:", restart.command),
        )


def _add_logs(context: CheckContext, report: Report) -> Iterator[Finding]:
    """Complete the report's findings: the router does not know whether a daemon is a service."""
    problems = report.get("PluginProblems", {})
    for finding in check_waiting(problems, max_names=len(problems.get("WaitingContainers", ()))):
        log = format_log(context.plugin, PLUGIN_CONTAINER)
        yield replace(finding, fix=log + advise("wait, and run 'weave doctor' again"))
    containers = {"router": context.router, "plugin": context.plugin, "proxy": context.proxy}
    names: dict[str, str] = {daemon: container_name(daemon, context.settings) for daemon in COMPONENTS}
    for task in report.get("FailingTasks", ()):
        log = format_log(containers[task["Daemon"]], names[task["Daemon"]])
        remark = advise("shows the cause; this warning ends a minute after the task has recovered")
        yield replace(explain_failing_task(task), fix=log + remark)
