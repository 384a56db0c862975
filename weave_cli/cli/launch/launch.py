"""The launch commands: check everything, then start the router, proxy and plugin in this order.

The plugin needs the router's default subnet. An error or interrupt rolls the launch back.
"""

from __future__ import annotations

import socket
from collections.abc import Sequence
from contextlib import ExitStack
from dataclasses import replace
from typing import Final

from weave_cli.attach.bridge import warn_about_ipv6_filter
from weave_cli.base.control_socket import TcpChanges
from weave_cli.base.error_codes import Code, NoticeCode
from weave_cli.base.errors import DockerError, RouterError, UsageError
from weave_cli.base.host_files import real_host_path
from weave_cli.base.interrupts import undone_by, uninterruptible
from weave_cli.base.names import (
    DEFAULT_RANGE,
    GLOBAL_DRIVER,
    MESH_DRIVER,
    PLUGIN_CONTAINER,
    PROXY_CONTAINER,
    SWARM_DRIVER,
    image_name,
)
from weave_cli.base.reporter import Reporter
from weave_cli.base.settings import Settings, is_older
from weave_cli.cli.launch.gateway_bridge import ensure_gateway_ipv6
from weave_cli.cli.launch.ipv6_network import ensure_ipv6
from weave_cli.cli.launch.local_host import Host
from weave_cli.cli.launch.proxy import plan_proxy
from weave_cli.cli.launch.supervisors import Containers, Services, Supervisor
from weave_cli.cli.launch.swarm_plugin import enable_managed_plugin
from weave_cli.cli.members.enrolment import Enrolment
from weave_cli.deploy import own_containers, preflight, services
from weave_cli.deploy.image.recipe import content_id
from weave_cli.deploy.launch_options import (
    Component,
    Daemon,
    LaunchOptions,
    make_daemon,
    make_router,
    parse_daemon,
)
from weave_cli.deploy.managed_plugin import create_managed, disable_managed, enable_managed, remove_managed
from weave_cli.deploy.specs import find_mesh_network_name, find_option
from weave_cli.engine import lookup
from weave_cli.engine.client import Docker, read_engine_facts
from weave_cli.engine.facts import OurContainer
from weave_cli.engine.managed_spec import make_config
from weave_cli.host.netlink.interfaces import find_dns_address
from weave_cli.net.addresses import parse_cidr
from weave_cli.router_api.responses import NoAllocatorError
from weave_cli.router_api.sync import RouterClient

#: The first version that uses the router's unix socket.
_FIRST_WITH_SOCKET: Final = "0.2"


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
    settings = options.apply_to(settings)
    wanted = (
        {only: True}
        if only
        else {"router": True, "plugin": settings.wants_plugin, "proxy": settings.wants_proxy}
    )
    containers = Containers(client, host, settings, reporter)
    primary = Services(client, host, settings, reporter) if services.are_installed() else containers
    # In start order. The proxy is always a container, because it needs Docker.
    supervisors: dict[Component, Supervisor] = {"router": primary, "proxy": containers, "plugin": primary}
    running: dict[Component, str] = {}
    new: dict[Component, Daemon] = {}
    network = ""

    enrolment = Enrolment(client, settings, options.token, reporter)
    if enrolment.is_member():
        existing = primary.find_running("router")
        if existing is not None and find_option(existing.command, "--password-file"):
            enrolment.check_not_revoked()
            reporter.notice("This host is already a member of that network.", NoticeCode.NOTHING_TO_DO)
            running["router"], wanted["router"] = existing.id, False
    if wanted.get("router"):
        options = enrolment.prepare(options)
        settings = options.apply_to(settings)
        primary.check_not_running("router", () if options.token else options.peers)
    if wanted.get("plugin"):
        plugin = make_daemon("plugin", options, settings)
        if existing := primary.find_running("plugin"):
            _warn_about_other_options(existing, plugin, reporter)
            running["plugin"] = existing.id
            network = find_mesh_network_name(existing.command)
        else:
            _check_network(client, network := find_mesh_network_name(plugin.arguments))
            new["plugin"] = plugin
    if only == "proxy":
        containers.check_not_running("proxy")
    if wanted.get("proxy"):
        if existing := containers.find_running("proxy"):
            running["proxy"] = existing.id
        else:
            new["proxy"] = plan_proxy(client, host, options, settings, reporter)
    if wanted.get("router"):
        router = _plan_router(client, host, options, settings, enrolment.password is not None, reporter)
        enrolment.redeem()
        new["router"] = replace(router, password=enrolment.password)

    planned = [(supervisor, new[name]) for name, supervisor in supervisors.items() if name in new]
    with enrolment.stored():
        running |= _start(host, planned, enrolment, reporter)
    if network:
        _ensure_network_ipv6(client, network, settings, reporter)
    if wanted.get("plugin"):
        ensure_gateway_ipv6(client, reporter)
    if only is None:
        if settings.wants_plugin:
            enable_managed_plugin(client, reporter)
        _check_subnet(host, options, settings, reporter)
    return running


def _ensure_network_ipv6(client: Docker, network: str, settings: Settings, reporter: Reporter) -> None:
    try:
        subnet6 = RouterClient(settings.http_address).find_subnet6()
    except RouterError:  # the plugin may run without a router
        return
    if subnet6 is not None:
        ensure_ipv6(client, network, subnet6, reporter)
        warn_about_ipv6_filter(reporter)


def _start(
    host: Host, planned: Sequence[tuple[Supervisor, Daemon]], enrolment: Enrolment, reporter: Reporter
) -> dict[Component, str]:
    """Start all daemons; if one fails, roll all back."""
    # Services last: building the image may be slow or fail, and written units are not rolled back.
    for supervisor in sorted(dict(planned), key=lambda candidate: isinstance(candidate, Services)):
        supervisor.prepare([daemon for owner, daemon in planned if owner is supervisor])
    started = {}
    with ExitStack() as stack:
        for supervisor, daemon in planned:
            stack.enter_context(undone_by(supervisor.make_undo(daemon.component)))
            if daemon.component == "router":
                host.allow_bridge_traffic(reporter)
            started[daemon.component] = supervisor.serve(daemon)
            if daemon.component == "router":
                enrolment.confirm()
    return started


def _plan_router(
    client: Docker,
    host: Host,
    options: LaunchOptions,
    settings: Settings,
    is_encrypted: bool,
    reporter: Reporter,
) -> Daemon:
    """Check the options and the host, and describe the router."""
    preflight.check_peers(options.peers, settings)
    settings = _allow_older_clients(client, settings, reporter)
    preflight.check_subnet(options.get("--ipalloc-range"), options.get("--ipalloc-default-subnet"))
    host.check_tun()
    if options.has("--ipv6") or options.get("--ipv6-subnet"):
        preflight.check_ipv6(settings, has_password=is_encrypted)
    preflight.check_ipalloc_init(options.get("--ipalloc-range"), options.get("--ipalloc-init"))
    host.check_range(options.get("--ipalloc-range"), reporter)
    for variable in settings.ignored:
        reporter.notice(f"WARNING: {variable} is set, but has no effect.", NoticeCode.IGNORED)
    if options.get("--trusted-subnets") and not is_encrypted:
        reporter.notice("WARNING: --trusted-subnets has no effect without a password.", NoticeCode.IGNORED)
    bridge_address = find_dns_address(settings.docker_bridge)
    dns_address = None if options.has("--no-dns") else options.get("--dns-listen-address") or bridge_address
    if dns_address is None and not options.has("--no-dns"):
        raise UsageError(
            f"the bridge {settings.docker_bridge} has no address for weaveDNS to listen on",
            hint="Set DOCKER_BRIDGE to Docker's bridge, or launch with --no-dns.",
            code=Code.BRIDGE_MISSING,
        )
    preflight.check_host(options.get("--host"))
    preflight.check_dns_clients(options, reporter)
    for needed in preflight.list_needed_ports(
        settings.port, settings.http_address, dns_address, mesh_address=options.get("--host")
    ):
        host.check_port(needed)
    return make_router(options, settings, hostname=socket.gethostname(), bridge_address=bridge_address)


def _allow_older_clients(client: Docker, settings: Settings, reporter: Reporter) -> Settings:
    """Let root change the router over TCP if a plugin or proxy of version 0.1.0 is running."""
    if settings.http_changes is not None:
        return settings
    versions = {
        container.name: container.version
        for name in (PLUGIN_CONTAINER, PROXY_CONTAINER)
        if (container := lookup.find_our_container(client, name)) is not None and container.is_running
    }
    managed = lookup.find_managed(client)
    if managed is not None and managed.is_enabled:
        versions[SWARM_DRIVER] = managed.version
    older = [name for name, version in versions.items() if version and is_older(version, _FIRST_WITH_SOCKET)]
    if not older:
        return settings
    reporter.notice(
        f"Still running version 0.1: {', '.join(older)}. So that they can use the router, root"
        " may change it over TCP until the next launch, including from containers on the host network.\n"
        "To disable that: 'weave stop', then 'weave launch'.",
        NoticeCode.NOTE,
    )
    return replace(settings, http_changes=TcpChanges.ROOT)


def _check_network(client: Docker, name: str) -> None:
    """Refuse a network name that another driver uses: the plugin would wait for it forever."""
    network = lookup.inspect_network(client, name) if name else None
    if (
        network is not None
        and network["Name"] == name
        and network["Driver"] not in (MESH_DRIVER, GLOBAL_DRIVER)
    ):
        raise own_containers.NameInUseError(
            f"cannot launch the plugin: a network named {name} already exists (driver {network['Driver']})",
            hint=f"Remove it: docker network rm {name}. Or choose another name with --mesh-network-name.",
        )


def _warn_about_other_options(existing: OurContainer, plugin: Daemon, reporter: Reporter) -> None:
    if parse_daemon("plugin", existing.command, plugin.http_address, restarts=plugin.restarts) != plugin:
        reporter.notice(
            f"{existing.name} is already running with other options, which were kept.\n"
            "To change them: 'weave stop-plugin', then 'weave launch-plugin'.",
            NoticeCode.OTHER_OPTIONS,
        )


def _check_subnet(host: Host, options: LaunchOptions, settings: Settings, reporter: Reporter) -> None:
    """Report if the router's default subnet is unexpected, or if a firewall blocks it."""
    try:
        subnet = RouterClient(settings.http_address).default_subnet()
    except NoAllocatorError:
        subnet = parse_cidr(DEFAULT_RANGE)
    is_given = options.has("--ipalloc-range") or options.has("--ipalloc-default-subnet")
    if not is_given and str(subnet) != DEFAULT_RANGE:
        reporter.notice(f"Keeping the address range {subnet}, which other hosts share.", NoticeCode.NOTE)
    host.check_firewall(subnet, reporter)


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
    config = make_config(
        make_daemon("plugin", options, settings).arguments,
        settings.http_address,
        volume=own_containers.ensure_volume(client, settings.state_volume),
        socket=real_host_path(settings.docker_socket),
        variables=lookup.read_image_environment(client, image_name()),
        content=content_id(),
    )
    if existing is not None and existing.matches_config(config):
        enable_managed_plugin(client, reporter)
        return existing.id
    with uninterruptible():
        if existing is not None:
            reporter.progress(f"replacing plugin {SWARM_DRIVER} of weave {existing.version}")
            # Containers stay connected, but Docker's calls to the driver fail until the new one runs.
            disable_managed(client)
            remove_managed(client)
        reporter.progress(f"installing plugin {SWARM_DRIVER}")
        try:
            create_managed(client, config, image=image_name())
            enable_managed(client)
        except DockerError as error:
            remove_managed(client)
            raise DockerError(
                error.message,
                hint=error.hint or "Fix that, then repeat 'weave launch-plugin --managed'.",
                code=Code.START_FAILED,
            ) from error
    created = lookup.find_managed(client)
    if created is None:
        raise DockerError(f"plugin {SWARM_DRIVER} was removed during the launch", hint="Try again.")
    return created.id
