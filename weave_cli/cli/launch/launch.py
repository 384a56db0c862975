"""The launch commands: check everything, start the router, then the proxy and the plugin.

The plugin needs the router's default subnet. An error or interrupt rolls the launch back.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from contextlib import ExitStack
from dataclasses import replace

from weave_cli.attach.bridge import warn_about_ipv6_filter
from weave_cli.base.error_codes import NoticeCode
from weave_cli.base.errors import DockerError, RouterError
from weave_cli.base.interrupts import undone_by
from weave_cli.base.names import DEFAULT_RANGE, SWARM_DRIVER
from weave_cli.base.reporter import Reporter
from weave_cli.base.settings import Settings
from weave_cli.cli.launch.gateway_bridge import ensure_gateway_ipv6
from weave_cli.cli.launch.ipv6_network import ensure_ipv6
from weave_cli.cli.launch.local_host import Host
from weave_cli.cli.launch.planning import allow_older_clients, apply_options, check_daemon, describe_daemon
from weave_cli.cli.launch.supervisors import Services, Supervisor, choose_supervisors
from weave_cli.cli.launch.swarm_plugin import enable_managed_plugin, install_managed_plugin
from weave_cli.cli.members.enrolment import Enrolment
from weave_cli.deploy import own_containers, preflight
from weave_cli.deploy.config_migration import load_config, use_stored_name
from weave_cli.deploy.config_values import format_values, list_changed
from weave_cli.deploy.host_config import HostConfig, storing, write_config
from weave_cli.deploy.launch_options import COMPONENTS, Component, Daemon, LaunchOptions
from weave_cli.deploy.state_files import find_state_directory, has_state, using_state
from weave_cli.engine import lookup
from weave_cli.engine.client import Docker, read_engine_facts
from weave_cli.net.addresses import parse_cidr
from weave_cli.router_api.responses import NoAllocatorError
from weave_cli.router_api.sync import RouterClient


def launch(
    client: Docker,
    host: Host,
    settings: Settings,
    options: LaunchOptions,
    reporter: Reporter,
    only: Component | None = None,
) -> dict[Component, str]:
    """Start all enabled daemons, or `only` one, and return their container IDs or unit names.

    A running plugin is left unchanged. So is a running proxy, but `only="proxy"` makes that an error.
    """
    old = load_config(client, settings)
    has_router = only in (None, "router")
    keeps_stored = has_router and (options.has("--resume") or old.is_member)
    if keeps_stored:
        settings = use_stored_name(settings, old)
    switches = {
        **{name: False for name in COMPONENTS if keeps_stored and name in old.disabled},
        **options.list_switched(settings),
    }
    wanted = [only] if only else [name for name in COMPONENTS if switches.get(name, True)]
    supervisors = choose_supervisors(client, host, settings, reporter)
    enrolment = Enrolment(client, settings, options, reporter)
    config = old
    running: dict[Component, str] = {}

    if enrolment.is_member() and old.password and (existing := supervisors["router"].find_running("router")):
        enrolment.confirm(old)
        reporter.notice("This host is already a member of that network.", NoticeCode.NOTHING_TO_DO)
        running["router"] = existing.id
    elif has_router:
        config = apply_options(old, ["router"], options, settings, keeps_stored=keeps_stored)
        config = replace(config, peers=options.peers or (old.peers if keeps_stored else ()))
        config = enrolment.prepare(old, config, keeps_stored=keeps_stored)
        supervisors["router"].check_not_running("router", () if options.token else options.peers)
        preflight.check_peers(options.peers, config.router_settings(settings))
    elif only == "proxy":
        supervisors["proxy"].check_not_running("proxy")
    for name in wanted:
        if name == "router":
            continue
        changed = apply_options(config, [name], options, settings, keeps_stored=keeps_stored)
        if (existing := supervisors[name].find_running(name)) is None:
            config = changed
            continue
        running[name] = existing.id
        if name == "plugin" and list_changed(old.values(name), changed.values(name)):
            reporter.notice(
                f"{existing.name} is already running with other options, which were kept.\n"
                "To change them, use 'weave relaunch'.",
                NoticeCode.OTHER_OPTIONS,
            )
    if only is None:
        config = replace(config, disabled=frozenset(COMPONENTS).difference(wanted))

    starts = {name: supervisors[name] for name in wanted if name not in running}
    for name in starts:
        config = check_daemon(client, host, settings, reporter, name, config)
    resumes = keeps_stored and not (options.peers or enrolment.is_joining)
    if resumes and "router" in starts:
        warn_about_losses(client, settings, old, reporter)
    config = enrolment.redeem(config)
    running |= _start(client, host, settings, reporter, starts, config, enrolment, resumes=resumes)
    if only is None and "plugin" in wanted:
        enable_managed_plugin(client, reporter)
    config = finish_launch(client, host, settings, reporter, config, running, checks_firewall=only is None)
    if not keeps_stored or options.drops_password:
        _warn_about_dropped(old, config, options, set() if only else starts.keys() - switches, reporter)
    return running


def _start(
    client: Docker,
    host: Host,
    settings: Settings,
    reporter: Reporter,
    supervisors: Mapping[Component, Supervisor],
    config: HostConfig,
    enrolment: Enrolment,
    *,
    resumes: bool,
) -> dict[Component, str]:
    """Store the configuration and start the daemons; if one fails, roll everything back."""
    daemons = {name: describe_daemon(name, config, settings, resumes=resumes) for name in supervisors}
    if "router" in daemons:
        daemons["router"] = allow_older_clients(client, daemons["router"], reporter)
    # Services last: building the image may be slow or fail, and written units are not rolled back.
    for supervisor in sorted({*supervisors.values()}, key=lambda candidate: isinstance(candidate, Services)):
        supervisor.prepare([daemon for name, daemon in daemons.items() if supervisors[name] is supervisor])
    with ExitStack() as stack:
        if daemons.keys() - {"proxy"}:
            stack.enter_context(using_state(client, settings, reporter))
        started = start_daemons(stack, host, reporter, supervisors, daemons, config, enrolment)
    return started


def start_daemons(
    stack: ExitStack,
    host: Host,
    reporter: Reporter,
    supervisors: Mapping[Component, Supervisor],
    daemons: Mapping[Component, Daemon],
    config: HostConfig,
    enrolment: Enrolment,
) -> dict[Component, str]:
    """Store the configuration, start prepared daemons, and return their IDs when all are ready.

    All of it is rolled back if `stack` ends with an error.
    """
    if "router" in daemons:
        stack.enter_context(enrolment.stored(config))
    stack.enter_context(storing(config))
    started: dict[Component, str] = {}
    for name, daemon in daemons.items():
        supervisor = supervisors[name]
        stack.enter_context(undone_by(supervisor.make_undo(daemon)))
        if name == "router":
            host.allow_bridge_traffic(reporter)
            started[name] = supervisor.serve(daemon)
            enrolment.confirm(config)
        else:
            started[name] = supervisor.start(daemon)
    # Proxy and plugin do not depend on each other, so they load at the same time.
    for name, daemon in daemons.items():
        if name != "router":
            supervisors[name].wait(daemon, started[name])
    return started


def finish_launch(
    client: Docker,
    host: Host,
    settings: Settings,
    reporter: Reporter,
    config: HostConfig,
    running: Collection[Component],
    *,
    checks_firewall: bool,
) -> HostConfig:
    """Adapt Docker's networks to the router. Returns the configuration, with the range that is in use."""
    settings = config.router_settings(settings)
    if "plugin" in running:
        if config.network_name:
            _ensure_network_ipv6(client, config.network_name, settings, reporter)
        ensure_gateway_ipv6(client, reporter)
    if "router" not in running:
        return config
    try:
        subnet = RouterClient(settings.http_address).default_subnet()
    except NoAllocatorError:
        subnet = parse_cidr(DEFAULT_RANGE)
    values = config.values("router")
    if {"--ipalloc-range", "--ipalloc-default-subnet"}.isdisjoint(values) and str(subnet) != DEFAULT_RANGE:
        reporter.notice(f"Keeping the address range {subnet}, which other hosts share.", NoticeCode.NOTE)
        config = config.with_values("router", {**values, "--ipalloc-range": str(subnet)})
        write_config(config)
    if checks_firewall:
        host.check_firewall(subnet, reporter)
    return config


def _ensure_network_ipv6(client: Docker, network: str, settings: Settings, reporter: Reporter) -> None:
    try:
        subnet6 = RouterClient(settings.http_address).find_subnet6()
    except RouterError:  # the plugin may run without a router
        return
    if subnet6 is not None:
        ensure_ipv6(client, network, subnet6, reporter)
        warn_about_ipv6_filter(reporter)


def warn_about_losses(client: Docker, settings: Settings, old: HostConfig, reporter: Reporter) -> None:
    """Warn if a router that resumes has lost its options, or all its peers."""
    if "router" not in old.daemons:
        warning = "WARNING: no options of an earlier launch are stored, so only the given ones apply."
        reporter.notice(warning, NoticeCode.OPTION_DROPPED)
    elif not old.peers and not has_state(find_state_directory(client, settings)):
        reporter.notice(
            "WARNING: the router has lost its state, and has no peers. If this host was in a network,"
            " run 'weave connect' with another host's address before you start containers.",
            NoticeCode.NOT_CONNECTED,
        )


def _warn_about_dropped(
    old: HostConfig, new: HostConfig, options: LaunchOptions, implied: set[Component], reporter: Reporter
) -> None:
    """Warn about the password and options of the last launch that this launch drops.

    `implied` has the daemons that were started by default.
    """
    if old.password is not None and new.password is None:
        reporter.notice(
            "WARNING: the password of the last launch was dropped. Traffic is NOT encrypted, and any host can"
            " join.\nTo encrypt again, run 'weave relaunch' with --password-file.",
            NoticeCode.OPTION_DROPPED,
        )
    elif old.password not in (None, new.password) and options.encrypt:
        warning = (
            "WARNING: the password of the last launch was replaced. Hosts that use it need an invitation."
        )
        reporter.notice(warning, NoticeCode.OPTION_DROPPED)
    dropped = {
        name: values[name]
        for section, values in old.daemons.items()
        for name in list_changed(values, new.values(section))
        if name in values and (not options.listen if name == "-H" else name not in new.values(section))
    }
    dropped |= {f"--{name}": "false" for name in old.disabled & implied}
    if dropped:
        reporter.notice(
            f"WARNING: options of the last launch were dropped: {' '.join(format_values(dropped))}\n"
            "'weave relaunch' sets them again; 'weave launch --resume' keeps all options.",
            NoticeCode.OPTION_DROPPED,
        )


def launch_managed_plugin(
    client: Docker, host: Host, settings: Settings, options: LaunchOptions, reporter: Reporter
) -> str:
    """Install or update the plugin for swarms, enable it, and return its ID."""
    if not read_engine_facts(client).is_in_swarm:
        raise DockerError(
            "cannot launch the managed plugin: this host is not part of a swarm",
            hint="First run 'docker swarm init', or the 'docker swarm join' command from a manager.\n"
            "Without a swarm: 'weave launch', then 'weave network create'.",
        )
    existing = lookup.find_managed(client)
    if existing is not None and existing.version is None:
        raise own_containers.NameInUseError(
            f"plugin {SWARM_DRIVER} already exists and was not created by weave",
            hint=f"Remove it: docker plugin rm -f {SWARM_DRIVER}",
        )
    host.ensure_image(client, reporter)
    config = apply_options(
        load_config(client, settings), ["swarm-plugin"], options, settings, keeps_stored=False
    )
    with storing(config):
        return install_managed_plugin(client, settings, config.values("swarm-plugin"), reporter)
