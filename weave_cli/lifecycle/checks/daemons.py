"""Derives daemons from the configuration, and checks that the host can run them. Changes nothing."""

from __future__ import annotations

import socket
from collections.abc import Iterable, Iterator
from dataclasses import replace
from typing import Any, Final

from weave_cli.base.constants import DEFAULT_RANGE, PLUGIN_DRIVERS, SWARM_DRIVER
from weave_cli.base.error_codes import Code, NoticeCode
from weave_cli.base.errors import DockerError, HostError, UsageError
from weave_cli.base.reporter import Reporter
from weave_cli.base.settings import Settings
from weave_cli.daemon.options import Option
from weave_cli.deploy import own_containers
from weave_cli.deploy.config import flags
from weave_cli.deploy.config.extra_options import parse_extra_options
from weave_cli.deploy.config.host_config import CONFIG_FILE, HostConfig
from weave_cli.deploy.config.launch_options import (
    Component,
    Daemon,
    LaunchOptions,
    make_daemon,
    make_proxy,
    make_router,
)
from weave_cli.deploy.config.values import DOCKER_ARGS, Values, expand_values
from weave_cli.deploy.host_state import HostState, select_applied
from weave_cli.deploy.systemd import services
from weave_cli.engine import lookup, networks
from weave_cli.engine.connection.client import Docker, docker_errors, read_engine_facts
from weave_cli.host.firewall import common_ports
from weave_cli.host.netlink.interfaces import find_dns_address
from weave_cli.host.system import systemd
from weave_cli.lifecycle.checks.name_server import check_name_server
from weave_cli.lifecycle.checks.only_networks import check_unused
from weave_cli.lifecycle.checks.ports import NeededPort, list_needed_ports
from weave_cli.lifecycle.checks.proxy import list_proxy_ports, resolve_proxy
from weave_cli.lifecycle.checks.router import (
    check_dns_clients,
    check_host,
    check_ipalloc_init,
    check_ipv6,
    check_subnet,
    warn_about_wide_subnet,
)
from weave_cli.lifecycle.local_host import Host
from weave_cli.net.addresses import split_target
from weave_cli.net.only_networks import parse_only_networks
from weave_cli.net.reserved_networks import check_new_name, is_refused_by

_DOCKER_UNIT: Final = "docker.service"
_USE_LAUNCH_HINT: Final = "Use 'weave launch' instead, whose containers Docker starts at boot"


def describe_daemon(
    component: Component,
    config: HostConfig,
    settings: Settings,
    *,
    resumes: bool = True,
    is_service: bool = False,
) -> Daemon:
    """Describe how to run a daemon with this configuration.

    With `resumes`, the router prefers its most recent peers to those of the launch.
    """
    daemon = _make_daemon(component, config, settings, resumes=resumes)
    return replace(daemon, values=select_applied(component, config, is_service=is_service))


def _make_daemon(component: Component, config: HostConfig, settings: Settings, *, resumes: bool) -> Daemon:
    options, settings = expand_values({**config.values(component), "--resume": resumes}, settings)
    if component == "proxy":
        mtu = settings.mtu_bytes or config.get("router", flags.MTU)  # the router may have it from its inviter
        return make_proxy(options, replace(settings, mtu_bytes=mtu))
    if component == "plugin":
        return make_daemon(component, options, settings)
    bridge_address = find_dns_address(settings.docker_bridge)
    if bridge_address is None and not (options.has(flags.NO_DNS) or options.has(flags.DNS_LISTEN_ADDRESS)):
        raise UsageError(
            f"the bridge {settings.docker_bridge} has no address for weaveDNS to listen on",
            hint="Set DOCKER_BRIDGE to Docker's bridge, or launch with --no-dns.",
            code=Code.BRIDGE_MISSING,
        )
    router = make_router(options, settings, hostname=socket.gethostname(), bridge_address=bridge_address)
    return replace(router, peers=config.peers, password=config.password)


def check_values(config: HostConfig, components: Iterable[Component]) -> None:
    """Raise UsageError for an invalid value. The command line was validated, but the file can be edited."""
    for peer in config.peers:
        split_target(peer)
    for component in components:
        values = config.values(component)
        variable = DOCKER_ARGS[component]
        parse_extra_options(variable, values.get(variable, ""))
        for option in flags.DECLARED_OPTIONS[component]:
            if option.flag in values and not _is_valid(option, values[option.flag]):
                raise UsageError(
                    f"{CONFIG_FILE} has an invalid value at daemons.{component}.{option.flag}:"
                    f" {values[option.flag]!r}",
                    hint=f"Correct it, or remove it: weave relaunch --unset {option.flag.removeprefix('--')}",
                    code=Code.BAD_SETTING,
                )


def _is_valid(option: Option, value: Any) -> bool:
    if option.limits:
        lowest, highest = option.limits
        return bool(lowest <= value and (highest is None or value <= highest))
    try:
        option.parse(value)
    except (UsageError, ValueError):
        return False
    return option.choices is None or value in option.choices


def check_name(state: HostState, component: Component, *, is_service: bool) -> None:
    if not is_service and (other := state.foreign.get(component)):
        kind = "another running container" if other.is_running else "another container"
        raise own_containers.NameInUseError(
            f"cannot launch the {component}: there is {kind} named {other.name} (image {other.image})",
            hint=f"Rename it: docker rename {other.name} {other.name}-old",
        )


def check_daemon(
    client: Docker,
    host: Host,
    settings: Settings,
    reporter: Reporter,
    component: Component,
    config: HostConfig,
    state: HostState,
) -> HostConfig:
    """Raise WeaveError if the daemon cannot start. Returns the configuration with the proxy's defaults."""
    active = [instance.values for instance in state.list_instances(component) if not instance.is_stopped]
    options, effective = expand_values(config.values(component), settings)
    if component == "plugin":
        _check_network(client, config.network_name, state.config.network_name, reporter)
    elif component == "proxy":
        config = config.with_values(
            "proxy", resolve_proxy(client, config.values("proxy"), settings, reporter)
        )
    else:
        check_host(options.get(flags.HOST), state.config.get("router", flags.HOST), reporter)
        _check_router(host, options, effective, config.password is not None, reporter)
        listed = options.get(flags.ONLY_NETWORKS)
        if listed and listed != flags.ONLY_NETWORKS.get(
            active[0] if active else state.config.values("router")
        ):
            check_unused(client, parse_only_networks(listed))
        _check_range(host, options.get(flags.IPALLOC_RANGE), state, reporter)
        is_first = not active and "router" not in state.config.daemons
        is_on_bridge = not (options.has(flags.NO_DNS) or options.has(flags.DNS_LISTEN_ADDRESS))
        if is_first and is_on_bridge and (address := find_dns_address(effective.docker_bridge)):
            check_name_server(client, address)
    describe_daemon(component, config, settings)
    own = {
        (port.protocol, port.port) for values in active for port in _list_ports(component, values, settings)
    }
    for needed in _list_ports(component, config.values(component), settings):
        if (needed.protocol, needed.port) not in own:
            host.check_port(needed)
    return config


def _check_range(host: Host, address_range: str | None, state: HostState, reporter: Reporter) -> None:
    """Compare the range with the host's routes, unless a router already has it."""
    if address_range in (flags.IPALLOC_RANGE.get(router.values) for router in state.list_instances("router")):
        return
    stored = state.config.get("router", flags.IPALLOC_RANGE)
    had_default = "router" in state.config.daemons and stored in (None, DEFAULT_RANGE)
    if address_range is None and had_default:
        address_range = DEFAULT_RANGE  # the host has addresses in it, so it counts as a chosen one
    host.check_range(address_range, reporter)


def _check_router(
    host: Host, options: LaunchOptions, settings: Settings, is_encrypted: bool, reporter: Reporter
) -> None:
    check_subnet(options.get(flags.IPALLOC_RANGE), options.get(flags.IPALLOC_DEFAULT_SUBNET))
    warn_about_wide_subnet(options, reporter)
    host.check_tun()
    subnet6 = options.get(flags.IPV6_SUBNET)
    if options.has(flags.IPV6) or subnet6:
        check_ipv6(settings)
    check_ipalloc_init(options.get(flags.IPALLOC_RANGE), options.get(flags.IPALLOC_INIT))
    for variable in settings.ignored:
        reporter.notice(f"WARNING: {variable} is set, but has no effect.", NoticeCode.IGNORED)
    if options.get(flags.TRUSTED_SUBNETS) and not is_encrypted:
        reporter.notice("WARNING: --trusted-subnets has no effect without a password.", NoticeCode.IGNORED)
    if options.get(flags.ALLOW_FROM) and is_encrypted:
        reporter.notice("WARNING: --allow-from has no effect in an encrypted mesh.", NoticeCode.IGNORED)
    if blocked := common_ports.describe_blocked_services(settings.port):
        reporter.notice(f"WARNING: {blocked}.\n{common_ports.REMEDY}", NoticeCode.FIREWALL)
    check_dns_clients(options, reporter)


def _list_ports(component: Component, values: Values, settings: Settings) -> Iterator[NeededPort]:
    options, settings = expand_values(values, settings)
    if component == "proxy":
        yield from list_proxy_ports(options)
    elif component == "router":
        dns_address = options.get(flags.DNS_LISTEN_ADDRESS) or find_dns_address(settings.docker_bridge)
        yield from list_needed_ports(
            settings.port,
            settings.http_address,
            None if options.has(flags.NO_DNS) else dns_address,
            mesh_address=options.get(flags.HOST),
            is_dns_on_bridge=not options.get(flags.DNS_LISTEN_ADDRESS),
        )


def _check_network(client: Docker, name: str, stored_name: str, reporter: Reporter) -> None:
    """Refuse a name that Docker reserves or another driver uses: the plugin would wait for it forever."""
    existing = networks.list_named(client, name)
    if not existing and name != stored_name:
        check_new_name(name)
    elif not existing and is_refused_by(client.facts.version, name):
        raise UsageError(
            f"cannot launch the plugin: this version of Docker reserves the network name {name}",
            hint="Choose another name with --mesh-network-name.",
        )
    for network in existing:
        reference = name if len(existing) == 1 else network.id[:12]
        if network.driver not in PLUGIN_DRIVERS:
            raise own_containers.NameInUseError(
                f"cannot launch the plugin: a network named {name} already exists (driver {network.driver})",
                hint="Choose another name with --mesh-network-name."
                f" Removing that network deletes its settings."
                f" If it is unused, run 'docker network rm {reference}'.",
            )
        if not network.is_our_default:
            reporter.notice(
                f"Using the existing network {reference} (driver {network.driver}) as it is,"
                " instead of creating a default network."
            )


def check_swarm(client: Docker) -> None:
    """Raise DockerError if the managed plugin cannot be installed."""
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
            hint="Removing it breaks the networks that use it."
            f" If it is unused, run 'docker plugin rm -f {SWARM_DRIVER}'.",
        )


def check_systemd(client: Docker) -> None:
    """Raise HostError unless systemd runs Docker as docker.service, before which our units start."""
    services.check_not_in_container()
    systemd.check_systemd()
    with docker_errors("read Docker's system information"):
        info: dict[str, Any] = client.api.info()
    state = systemd.read_properties(_DOCKER_UNIT, "ActiveState").get("ActiveState", "")
    if error := find_obstacle(info, state):
        raise error


def find_obstacle(info: dict[str, Any], state: str) -> HostError | None:
    """Return why services cannot be used, or None. state: the ActiveState of Docker's unit."""
    if any("rootless" in option for option in info.get("SecurityOptions") or ()):
        return HostError(
            "Docker runs rootless here, in its own network namespace",
            hint="Run Docker as root (docker.service): other hosts cannot reach that namespace.",
        )
    if state in ("active", "activating", "reloading"):
        return None
    root = str(info.get("DockerRootDir") or "")
    if root.startswith("/var/snap/"):
        return HostError(
            "Docker is a snap here, with another service name and its own view of the host's files",
            hint=f"{_USE_LAUNCH_HINT}; or install Docker as a package of your distribution.",
        )
    return HostError(
        f"{_DOCKER_UNIT} does not run this host's Docker ({_DOCKER_UNIT} is {state or 'unknown'})",
        hint=f"{_USE_LAUNCH_HINT}; or run the commands from 'weave install-service --dry-run'"
        " before Docker starts.",
    )
