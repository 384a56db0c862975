"""Router, plugin and proxy: whether they run, keep running, and answer."""

from __future__ import annotations

from collections.abc import Container, Iterator

from weave_cli.cli.doctor.context import Circumstances
from weave_cli.cli.doctor.findings import Finding, failure, note, ok, warning
from weave_cli.deploy.plugin_sockets import is_plugin_listening, is_swarm_plugin_listening
from weave_cli.deploy.proxy_beacon import find_proxy
from weave_cli.engine.facts import OurContainer
from weave_cli.engine.managed_spec import ManagedPlugin
from weave_cli.router_api.report.host_states import list_hosts
from weave_cli.router_api.report.report_states import RingState, find_ring_state, identify_owner, list_owners
from weave_cli.router_api.report.reports import Ipam
from weave_cli.router_api.report.storage import Storage, describe_storage


def check_daemons(around: Circumstances) -> Iterator[Finding]:
    for component, found, serves, is_wanted in (
        ("router", around.router, around.report is not None and around.report["Ready"], True),
        ("plugin", around.plugin, is_plugin_listening(), around.settings.wants_plugin),
        ("proxy", around.proxy, find_proxy() is not None, False),
    ):
        launch = "weave launch" if component == "router" else f"weave launch-{component}"
        if found is not None:
            yield from _check_daemon(component, found, launch, serves=serves)
        elif is_wanted and around.client is None:
            yield note(f"daemons.{component}", f"the {component} was not checked: needs Docker")
        elif is_wanted:
            yield note(f"daemons.{component}", f"the {component} has not been launched", mend=launch)
    if managed := around.managed:
        yield from check_managed(managed, serves=managed.is_enabled and is_swarm_plugin_listening())
    if around.ipam:
        hosts = list_hosts(around.report) if around.report else []
        yield from check_allocator(around.ipam, may_run={host.key for host in hosts if host.may_run})
    if around.report:
        yield check_storage(around.report.get("Storage"))


def _check_daemon(component: str, found: OurContainer, launch: str, *, serves: bool) -> Iterator[Finding]:
    """serves: it answers, and has started completely."""
    code, daemon, name = f"daemons.{component}", f"the {component}", found.name
    if not found.is_ours:
        yield failure(
            code,
            f"a container that is not ours has the name {name}",
            why=f"{daemon} cannot be launched",
            mend=f"docker rename {name} {name}-old, or docker rm -f {name}",
        )
        return
    keeper, thing = ("systemd", "service") if found.is_service else ("Docker", "container")
    log = f"journalctl -u {name}" if found.is_service else f"docker logs {name}"
    restart = f"systemctl restart {name}" if found.is_service else f"docker restart {name}"
    if not found.is_running:
        yield failure(
            code,
            f"{thing} {name} is {found.status}",
            why="until it runs, there are no new addresses, names or connections",
            mend=f"docker unpause {name}"
            if found.status == "paused"
            else f"{log}; {restart if found.is_service else launch}",
        )
    elif not serves:
        yield failure(
            code,
            f"{thing} {name} runs, but {daemon} does not serve",
            why="commands and docker run wait for it",
            mend=f"{log}; {restart}",
        )
    else:
        yield ok(code, f"{daemon} serves")
    if found.restart_count > 0:
        yield warning(
            f"{code}-restarts",
            f"{keeper} has restarted {thing} {name} {found.restart_count} times",
            why="it crashed; see its log",
            mend=log,
        )


def check_managed(found: ManagedPlugin, *, serves: bool) -> Iterator[Finding]:
    code, name = "daemons.swarm-plugin", found.name.removesuffix(":latest")
    if found.version is None:
        yield warning(
            code,
            f"Docker has a plugin {name} that is not ours",
            why="networks of a swarm with this driver are not weave's",
            mend=f"docker plugin rm {name} if it is unused; then weave launch-plugin --managed",
        )
    elif not found.is_enabled:
        yield failure(
            code,
            f"Docker's plugin {name} is disabled",
            why="containers on its swarm networks do not start on this host",
            mend=f"docker plugin enable {name}",
        )
    elif not serves:
        yield failure(
            code,
            f"Docker's plugin {name} is enabled but does not answer",
            why="each of Docker's calls to it takes 15 s or more",
            mend=f"docker plugin disable -f {name}; docker plugin enable {name}",
        )
    else:
        yield ok(code, f"the plugin for networks of a swarm ({name}) serves")


def check_allocator(ipam: Ipam, *, may_run: Container[str] = ()) -> Iterator[Finding]:
    """may_run: names of unreachable peers that a refusal keeps away; the checks of connections explain it."""
    state, code = find_ring_state(ipam), "daemons.addresses"
    if "Refusal" in ipam:
        # Others may be unreachable for that very reason: no word of 'weave rmpeer'.
        yield failure(
            code,
            f"no addresses are given out: {ipam['Refusal']}",
            why="they belong to other hosts, and would be in use twice",
            mend="weave rejoin",
        )
        return
    if state in (RingState.PRIMING, RingState.AWAITING_CONSENSUS):
        paxos = ipam["Paxos"] or {"Quorum": 0, "KnownNodes": 0}
        election = f"awaiting consensus (quorum {paxos['Quorum']}, known {paxos['KnownNodes']})"
        yield warning(
            code,
            f"addresses cannot be allocated yet: {state if state is RingState.PRIMING else election}",
            why="docker run --net=weave and weave attach wait until the hosts have divided the range",
            mend="weave connect <another host>; with one host only: weave reset && weave launch"
            " --ipalloc-init consensus=1",
        )
    elif state is not RingState.UNREACHABLE:  # otherwise the findings below name the owners
        # The range is divided only when somebody asks for an address.
        words = {RingState.IDLE: "not needed yet", RingState.WAITING: "waiting for a free address"}
        yield ok(code, f"address allocation: {words.get(state, state)}")
    owners = list_owners(ipam, "")
    for owner in (owner for owner in owners if not owner.is_reachable):
        takeover = f"weave rmpeer {identify_owner(owner, owners)}"
        yield warning(
            "daemons.unreachable-owner",
            f"{owner.nickname or owner.name} owns addresses but is unreachable",
            why="other hosts cannot use them",
            mend="Fix the refused connection; its containers may still use these addresses."
            if owner.name in may_run
            else f"Start it again; or if it is gone for good, on one host only: {takeover}",
        )


def check_storage(storage: Storage | None) -> Finding:
    """storage: as the router reports it; None if all is well."""
    code = "daemons.storage"
    if storage is None:
        return ok(code, "router and plugin can save what they need after a restart")
    seen = describe_storage(storage)
    mend = f"Free some space on {storage['Disk']}: see 'df -h' and 'docker system df'."
    if storage["Error"]:
        return failure(
            code,
            seen,
            why="until it can be written, no container gets an address and nothing is told to other hosts",
            mend=mend,
        )
    return warning(
        code, seen, why="soon no container gets an address: router and plugin save each one first", mend=mend
    )
