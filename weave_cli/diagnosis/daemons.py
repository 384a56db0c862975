"""The problems of this host's daemons that the router's report shows. No I/O."""

from __future__ import annotations

from collections.abc import Iterator
from itertools import chain

from weave_cli.base.daemon_changes import CHANGE_IN_PROGRESS
from weave_cli.base.fixes import Safe, advise, decide, paste
from weave_cli.base.plurals import abbreviate, format_count
from weave_cli.diagnosis.decisions import advise_on_rejoin
from weave_cli.diagnosis.findings import SEE_DOCTOR, Finding, Verdict, failure, ok, warning
from weave_cli.net.join_advice import RESET_COST, advise_on_joining
from weave_cli.router_api.report.mesh import NameConflict, Router
from weave_cli.router_api.report.plugin_problems import PluginProblems
from weave_cli.router_api.report.reports import FailingTask, Report, Storage


def check_reported_daemons(report: Report) -> Iterator[Finding]:
    own_name = report["Router"]["Name"]
    for finding in chain(_check_processes(report), _check_router(report)):
        yield finding if finding.verdict is Verdict.OK else finding.affecting(own_name)


def _check_processes(report: Report) -> Iterator[Finding]:
    if not report["Ready"]:
        why = "weave commands and docker run will wait for it"
        yield failure("daemons.router", "the router is not ready yet", why=why, fix=SEE_DOCTOR)
    if report.get("IsChanging"):
        fix = advise("wait until it has finished")
        yield warning("daemons.changing", CHANGE_IN_PROGRESS, why="containers may not start yet", fix=fix)
    yield from map(explain_missing_daemon, report.get("MissingDaemons", ()))
    for daemon in report.get("HangingDaemons", ()):
        yield failure(
            f"daemons.{daemon}",
            f"the {daemon} does not respond, so containers that need it cannot start",
            why="docker run will wait for it",
            fix=SEE_DOCTOR,
        )
    yield from map(explain_failing_task, report.get("FailingTasks", ()))
    yield from check_waiting(report.get("PluginProblems", {}))


def explain_missing_daemon(daemon: str) -> Finding:
    return warning(
        f"daemons.{daemon}",
        f"the {daemon} is configured, but is not running",
        why="containers that need it do not start",
        fix=paste(Safe.RELAUNCH) + advise(f"or, if you do not need it: weave stop-{daemon}"),
    )


def explain_failing_task(task: FailingTask) -> Finding:
    """The tasks of a swarm's managed plugin are not reported; their failures appear only in its log."""
    message = f"the {task['Daemon']}'s task '{task['Task']}' keeps failing: {task['Error']}"
    return warning("daemons.task", message, why="its work is not done", fix=SEE_DOCTOR)


def check_waiting(problems: PluginProblems, max_names: int = 4) -> Iterator[Finding]:
    if message := describe_waiting(problems, max_names):
        yield warning(
            "daemons.waiting",
            message,
            why="weave was not ready when Docker started them; the plugin keeps trying until they run, are"
            " removed, or lose their restart policy",
            fix=SEE_DOCTOR,
        )


def _check_router(report: Report) -> Iterator[Finding]:
    router = report["Router"]
    for message in describe_missing_address(router):
        yield failure(
            "daemons.host-address",
            message,
            why="it connects to other hosts as soon as the address appears, and not before",
            fix=advise("Start the VPN or interface that has it.")
            + decide("Other hosts must then dial the new address", "weave relaunch --host ADDRESS"),
        )
    for copy in router.get("NameConflicts", ()):
        yield failure(
            "names.copy",
            f"{describe_copy(copy)}: both have the peer name {copy['Name']}",
            why="both would allocate the same addresses, so the copy is refused",
            fix=advise_on_rejoin(f"On {copy['Copy']}"),
        )
    if not router.get("IsAdmitted", True):
        yield failure(
            "daemons.revoked",
            "this host is no longer a member",
            why="the other hosts refuse its connections",
            fix=advise(
                f"{RESET_COST} To join again, run {advise_on_joining(report.get('OnlyNetworks', ()))}."
            ),
        )
    yield check_storage(report.get("Storage"))
    if "DNS" in report and (error := report["DNS"].get("Error")):
        yield failure(
            "daemons.dns",
            f"containers cannot resolve weave's names: {error}",
            why="they cannot find those on other hosts",
            fix=advise("Remove the cause. The router tries again every 2 s."),
        )


def describe_missing_address(router: Router) -> Iterator[str]:
    """Yield the problem of a router that waits for the address of `--host`."""
    if address := router.get("MissingAddress"):
        yield f"the router is waiting for {address}, the address of --host, which this host does not have"


def describe_copy(conflict: NameConflict) -> str:
    return f"{conflict['Copy']} is a copy of {conflict['NickName']} ({conflict['Original']})"


def describe_conflict(conflict: NameConflict) -> str:
    """Describe a peer name conflict and its fix."""
    return f"{describe_copy(conflict)}: run 'weave rejoin' on {conflict['Copy']}"


def describe_storage(storage: Storage) -> str:
    """Describe a storage problem, as in `disk /dev/vda1 is full: cannot write /weavedb/weave.db`."""
    free_mb = storage["FreeBytes"] >> 20
    disk = f"disk {storage['Disk']} has {free_mb} MB left" if free_mb else f"disk {storage['Disk']} is full"
    return f"{disk}: {storage['Error']}" if storage["Error"] else f"{disk}, {storage['File']} is on it"


def describe_waiting(problems: PluginProblems, max_names: int = 4) -> str:
    """Name the containers that have yet to start; empty if there are none."""
    if names := problems.get("WaitingContainers"):
        count = format_count(len(names), "container")
        return f"the plugin has yet to start {count}: {abbreviate(names, max_names)}"
    return "the plugin is starting, and is waiting for Docker" if problems.get("AwaitsDocker") else ""


def check_storage(storage: Storage | None) -> Finding:
    """Check that the router can store its state.

    `storage` comes from the router's report, and is None if there is no problem.
    """
    code = "daemons.storage"
    if storage is None:
        return ok(code, "the router and plugin can save their state")
    message = describe_storage(storage)
    fix = paste(Safe.DISK_USAGE) + advise(f"then free some space on {storage['Disk']}")
    if storage["Error"]:
        return failure(
            code,
            message,
            why="until it is writable, this host cannot save its backup, and may give out no addresses",
            fix=fix,
        )
    return warning(code, message, why="containers get no addresses once the disk is full", fix=fix)
