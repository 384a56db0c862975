"""Checks that the router, plugin and proxy are running, stable and responsive."""

from __future__ import annotations

from collections.abc import Container, Iterator, Sequence

from weave_cli.base.constants import PLUGIN_CONTAINER
from weave_cli.base.daemon_changes import CHANGE_IN_PROGRESS
from weave_cli.base.fixes import Safe, advise, decide, paste
from weave_cli.base.plurals import format_count
from weave_cli.cli.doctor.checks.reserves import check_reserves
from weave_cli.cli.doctor.context import CheckContext
from weave_cli.cli.doctor.daemon_commands import format_log, format_restart, format_start
from weave_cli.deploy.config.launch_options import COMPONENTS, container_name
from weave_cli.deploy.host_state import Pending
from weave_cli.deploy.plugin_sockets import is_plugin_listening, is_swarm_plugin_listening
from weave_cli.deploy.proxy_beacon import find_proxy
from weave_cli.diagnosis.allocation import describe_pause
from weave_cli.diagnosis.daemons import describe_missing_address, describe_storage, describe_waiting
from weave_cli.diagnosis.decisions import advise_on_lost_host, advise_on_rejoin, advise_on_starting_over
from weave_cli.diagnosis.findings import Finding, failure, note, ok, warning
from weave_cli.diagnosis.host_states import list_hosts
from weave_cli.diagnosis.owners import describe_removal, format_removal
from weave_cli.engine.container_values import OurContainer
from weave_cli.engine.managed_spec import ManagedPlugin
from weave_cli.net.join_advice import RESET_COST, advise_on_joining
from weave_cli.router_api.report.ipam import (
    Ipam,
    PauseCode,
    RingState,
    find_lease,
    find_ring_state,
    list_owners,
)
from weave_cli.router_api.report.mesh import Member
from weave_cli.router_api.report.reports import Report, Storage


def check_daemons(context: CheckContext) -> Iterator[Finding]:
    if error := context.config_error:
        yield failure(
            "daemons.config",
            error.message,
            why="the daemons cannot be launched again with their options",
            fix=advise(error.hint or "restore it from a backup"),
        )
    for item in context.pending:
        if item.missing is None:
            yield warning(
                "daemons.pending", item.message, why="the stored configuration is not in effect", fix=item.fix
            )
    missing: dict[str, Pending] = {item.missing: item for item in context.pending if item.missing}
    for component, container, is_ready, is_wanted in (
        ("router", context.router, context.report is not None and context.report["Ready"], True),
        ("plugin", context.plugin, is_plugin_listening(), context.settings.wants_plugin),
        ("proxy", context.proxy, find_proxy() is not None, False),
    ):
        if container is not None:
            yield from _check_daemon(context, component, container, is_ready=is_ready)
        elif component in missing:
            yield warning(
                f"daemons.{component}",
                missing[component].message,
                why="containers that need it do not start",
                fix=missing[component].fix + advise(f"or, if you do not need it: weave stop-{component}"),
            )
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
    if context.ipam:
        hosts = list_hosts(context.report) if context.report else []
        yield from check_allocator(
            context.ipam,
            may_run={host.key for host in hosts if host.may_run},
            members=context.report["Router"].get("Members", ()) if context.report else (),
        )
    if context.report:
        yield from _check_listen_address(context.report)
        yield from _check_membership(context.report)
        yield from _check_progress(context, context.report)
        yield from check_reserves(context.report)
        yield check_storage(context.report.get("Storage"))
        if "DNS" in context.report and (dns_error := context.report["DNS"].get("Error")):
            yield failure(
                "daemons.dns",
                dns_error,
                why="containers cannot resolve weave's names",
                fix=advise("Remove the cause. The router tries again every 2 s."),
            )
        yield from check_tasks(context)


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


def check_managed(plugin: ManagedPlugin, *, is_ready: bool) -> Iterator[Finding]:
    code = "daemons.swarm-plugin"
    name = plugin.name.removesuffix(":latest")
    if plugin.version is None:
        replace = f"docker plugin rm -f {name} && weave launch-plugin --managed"
        yield warning(
            code,
            f"Docker has a plugin {name} that weave did not install",
            why="swarm networks with this driver are not managed by weave",
            fix=decide("Removing it breaks the networks that use it", replace, when="If it is unused"),
        )
    elif not plugin.is_enabled:
        yield failure(
            code,
            f"Docker's plugin {name} is disabled",
            why="containers on its swarm networks do not start on this host",
            fix=paste(Safe.ENABLE_PLUGIN, name),
        )
    elif not is_ready:
        yield failure(
            code,
            f"Docker's plugin {name} is enabled but does not respond",
            why="each Docker call to it takes 15 s or more",
            fix=paste(Safe.RESTART_PLUGIN, name),
        )
    else:
        yield ok(code, f"the swarm plugin ({name}) is running")


def check_allocator(
    ipam: Ipam, *, may_run: Container[str] = (), members: Sequence[Member] = ()
) -> Iterator[Finding]:
    """Check the state of the address allocator.

    `may_run` names peers that are unreachable because of a refusal, which connections.py reports.
    """
    state = find_ring_state(ipam)
    code = "daemons.addresses"
    # While other hosts are away, `weave revoke` alone does not free a member's addresses.
    remove = advise_on_lost_host("weave rmpeer HOST && weave revoke HOST" if members else "weave rmpeer HOST")
    if "Refusal" in ipam and ipam.get("HasLapsed"):
        yield failure(
            code,
            f"no addresses are allocated: {ipam['Refusal']}",
            why="they could be duplicates",
            fix=advise("Reconnect these hosts.") + remove,
        )
        return
    if "Refusal" in ipam:
        # This may be why other peers are unreachable, so do not suggest 'weave rmpeer'.
        yield failure(
            code,
            f"no addresses are allocated: {ipam['Refusal']}",
            why="they belong to other hosts and would be duplicates",
            fix=advise_on_rejoin(),
        )
        return
    if "Pause" in ipam:
        # This host's view of the owners may be outdated, so do not suggest 'weave rmpeer'.
        fix = advise("wait a minute, or add another host with 'weave connect'")
        if ipam["Pause"] == PauseCode.INCOMPLETE_RECORDS:  # a restored host waits for another owner
            fix = advise(
                "Wait a minute, start another host, or add one with 'weave connect'."
                " Only if no other host will ever return, remove them with 'weave rmpeer'."
            )
        if ipam["Pause"] == PauseCode.INTERRUPTED_MERGE:  # only the host that led the merge knows its outcome
            fix = paste(Safe.STATUS, "ipam") + advise("Start the unreachable host.") + remove
        yield warning(
            code,
            f"addresses cannot be allocated yet: {describe_pause(ipam['Pause'])}",
            why="they could be duplicates",
            fix=fix,
        )
        return
    if state in (RingState.PRIMING, RingState.AWAITING_CONSENSUS):
        paxos = ipam["Paxos"] or {"Quorum": 0, "KnownNodes": 0}
        election = f"awaiting consensus (quorum {paxos['Quorum']}, known {paxos['KnownNodes']})"
        yield warning(
            code,
            f"addresses cannot be allocated yet: {state if state is RingState.PRIMING else election}",
            why="docker run --net=weave and weave attach wait until the hosts have divided the range",
            fix=advise("Start the other hosts, or add one with 'weave connect'.")
            + advise_on_starting_over(" --ipalloc-init consensus=1", when="Only if there are no others"),
        )
    elif state is RingState.WAITING:
        yield warning(
            code,
            "containers are waiting for a free address",
            why="they do not start until this host or another one has one",
            fix=paste(Safe.STATUS, "ipam") + advise("start any unreachable host, or stop other containers"),
        )
    elif state is not RingState.UNREACHABLE:  # otherwise the findings below name the owners
        # The range is divided only when the first address is requested.
        yield ok(code, f"address allocation: {'not needed yet' if state is RingState.IDLE else state}")
    owners = list_owners(ipam, "")
    for owner in (owner for owner in owners if not owner.is_reachable):
        fix = advise("Start it again.") + advise_on_lost_host(format_removal(owner, owners, members))
        if owner.name in may_run:
            fix = advise("see the refused connection: if it is the same host, it may still use them")
        elif lease := find_lease(ipam, owner.name):
            fix = advise(f"wait: {describe_removal(lease)}")
        yield warning(
            "daemons.unreachable-owner",
            f"{owner.nickname or owner.name} owns addresses but is unreachable",
            why="other hosts cannot use them",
            fix=fix,
        )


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


def _check_listen_address(report: Report) -> Iterator[Finding]:
    """Check that this host has the address of `--host`."""
    for message in describe_missing_address(report["Router"]):
        yield failure(
            "daemons.host-address",
            message,
            why="it connects to other hosts as soon as the address appears, and not before",
            fix=advise("Start the VPN or interface that has it.")
            + decide("Other hosts must then dial the new address", "weave relaunch --host ADDRESS"),
        )


def _check_membership(report: Report) -> Iterator[Finding]:
    if not report["Router"].get("IsAdmitted", True):
        yield failure(
            "daemons.revoked",
            "this host is no longer a member",
            why="the other hosts refuse its connections",
            fix=advise(
                f"{RESET_COST} To join again, run {advise_on_joining(report.get('OnlyNetworks', ()))}."
            ),
        )


def _check_progress(context: CheckContext, report: Report) -> Iterator[Finding]:
    """Report work that is still going on, and that ends without help."""
    wait = advise("wait, and run 'weave doctor' again")
    if report.get("IsChanging"):
        yield warning("daemons.changing", CHANGE_IN_PROGRESS, why="containers may not start yet", fix=wait)
    problems = report.get("PluginProblems", {})
    if message := describe_waiting(problems, max_names=len(problems.get("WaitingContainers", ()))):
        yield warning(
            "daemons.waiting",
            message,
            why="weave was not ready when Docker started them; the plugin keeps trying until they run, are"
            " removed, or lose their restart policy",
            fix=format_log(context.plugin, PLUGIN_CONTAINER) + wait,
        )


def check_tasks(context: CheckContext) -> Iterator[Finding]:
    """Name the daemons' background tasks that keep failing.

    The tasks of a swarm's managed plugin are not reported; their failures appear only in its log.
    """
    containers = {"router": context.router, "plugin": context.plugin, "proxy": context.proxy}
    names: dict[str, str] = {daemon: container_name(daemon, context.settings) for daemon in COMPONENTS}
    for entry in context.report.get("FailingTasks", ()) if context.report else ():
        daemon = entry["Daemon"]
        log = format_log(containers[daemon], names[daemon])
        yield warning(
            "daemons.task",
            f"the {daemon}'s task '{entry['Task']}' keeps failing: {entry['Error']}",
            why="its work is not done",
            fix=log + advise("shows the cause; this warning ends a minute after the task has recovered"),
        )
