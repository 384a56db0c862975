"""`weave launch` and its parts: check everything, then start router, proxy and plugin in this order.

The plugin needs the router's default subnet. On errors and interrupts, what was started is removed.
"""

from __future__ import annotations

import socket
from collections.abc import Sequence
from contextlib import ExitStack
from dataclasses import replace
from typing import Final

from weave_cli.attach.bridge import accept_bridges, warn_of_firewall, warn_of_ipv6_filter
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
from weave_cli.cli.launch.passwords import choose_password
from weave_cli.cli.launch.proxy import plan_proxy
from weave_cli.cli.launch.supervisors import Containers, Services, Supervisor, ensure_image
from weave_cli.cli.launch.swarm_plugin import enable_managed_plugin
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
from weave_cli.deploy.managed_plugin import (
    create_managed,
    disable_managed,
    enable_managed,
    find_managed,
    remove_managed,
)
from weave_cli.deploy.specs import find_mesh_network_name
from weave_cli.engine import lookup, networks
from weave_cli.engine.client import Docker, read_engine_facts
from weave_cli.engine.facts import OurContainer
from weave_cli.engine.managed_spec import make_config
from weave_cli.host.netlink.interfaces import find_dns_address
from weave_cli.net.addresses import parse_cidr
from weave_cli.router_api.responses import NoAllocator
from weave_cli.router_api.sync import RouterClient

#: The first version that uses the router's unix socket.
_FIRST_WITH_SOCKET: Final = "0.2"


def launch(
    client: Docker,
    settings: Settings,
    options: LaunchOptions,
    reporter: Reporter,
    only: Component | None = None,
) -> dict[Component, str]:
    """Start all daemons that are wanted, or only one; returns IDs of containers or names of services.

    A plugin that is already running stays as it is. So does a proxy, unless only it was asked for.
    """
    settings = options.apply_to(settings)
    wanted = (
        {only: True}
        if only
        else {"router": True, "plugin": settings.wants_plugin, "proxy": settings.wants_proxy}
    )
    containers = Containers(client, settings, reporter)
    main = Services(client, settings, reporter) if services.are_installed() else containers
    # In the order of their start. The proxy is always a container, because it needs Docker.
    supervisors: dict[Component, Supervisor] = {"router": main, "proxy": containers, "plugin": main}
    running: dict[Component, str] = {}
    new: dict[Component, Daemon] = {}
    network = ""

    if wanted.get("router"):
        password = choose_password(options, settings, reporter)
        main.check_not_running("router", options.peers)
    if wanted.get("plugin"):
        plugin = make_daemon("plugin", options, settings)
        if found := main.find_running("plugin"):
            _warn_of_other_options(found, plugin, reporter)
            running["plugin"] = found.id
            network = find_mesh_network_name(found.command)
        else:
            _check_network(client, network := find_mesh_network_name(plugin.arguments))
            new["plugin"] = plugin
    if only == "proxy":
        containers.check_not_running("proxy")
    if wanted.get("proxy"):
        if found := containers.find_running("proxy"):
            running["proxy"] = found.id
        else:
            new["proxy"] = plan_proxy(client, options, settings, reporter)
    if wanted.get("router"):
        new["router"] = _plan_router(client, options, settings, password, reporter)

    running |= _start([(one, new[name]) for name, one in supervisors.items() if name in new], reporter)
    if network:
        _follow_ipv6(client, network, settings, reporter)
    if wanted.get("plugin"):
        ensure_gateway_ipv6(client, reporter)
    if only is None:
        if settings.wants_plugin:
            enable_managed_plugin(client, reporter)
        _check_subnet(options, settings, reporter)
    return running


def _follow_ipv6(client: Docker, network: str, settings: Settings, reporter: Reporter) -> None:
    try:
        subnet6 = RouterClient(settings.http_address).find_subnet6()
    except RouterError:  # the plugin may run without a router
        return
    if subnet6 is not None:
        ensure_ipv6(client, network, subnet6, reporter)
        warn_of_ipv6_filter(reporter)


def _start(planned: Sequence[tuple[Supervisor, Daemon]], reporter: Reporter) -> dict[Component, str]:
    """Start all or none."""
    # Services last: the image may take long or fail, and units that were written stay.
    for supervisor in sorted(dict(planned), key=lambda one: isinstance(one, Services)):
        supervisor.prepare([daemon for one, daemon in planned if one is supervisor])
    started = {}
    with ExitStack() as stack:
        for supervisor, daemon in planned:
            stack.enter_context(undone_by(supervisor.make_undo(daemon.component)))
            if daemon.component == "router":
                accept_bridges(reporter)
            started[daemon.component] = supervisor.serve(daemon)
    return started


def _plan_router(
    client: Docker, options: LaunchOptions, settings: Settings, password: bytes | None, reporter: Reporter
) -> Daemon:
    """Check options and host."""
    preflight.check_peers(options.peers, settings)
    settings = _admit_older_clients(client, settings, reporter)
    preflight.check_subnet(options.get("--ipalloc-range"), options.get("--ipalloc-default-subnet"))
    preflight.check_tun()
    if options.has("--ipv6") or options.get("--ipv6-subnet"):
        preflight.check_ipv6(settings, has_password=password is not None)
    preflight.check_first_ring(options.get("--ipalloc-range"), options.get("--ipalloc-init"))
    preflight.check_range(options.get("--ipalloc-range"), reporter)
    for variable in settings.ignored:
        reporter.notice(f"WARNING: {variable} is set, but has no effect.", NoticeCode.IGNORED)
    if options.get("--trusted-subnets") and password is None:
        reporter.notice("WARNING: --trusted-subnets has no effect without a password.", NoticeCode.IGNORED)
    bridge_address = find_dns_address(settings.docker_bridge)
    dns_address = None if options.has("--no-dns") else options.get("--dns-listen-address") or bridge_address
    if dns_address is None and not options.has("--no-dns"):
        raise UsageError(
            f"the bridge {settings.docker_bridge} has no address for weaveDNS to listen on",
            hint="Name Docker's bridge in DOCKER_BRIDGE, or launch with --no-dns.",
            code=Code.BRIDGE_MISSING,
        )
    preflight.check_host(options.get("--host"))
    preflight.check_dns_clients(options, reporter)
    # With a password, the port after the mesh's is needed as well, by the kernel's other overlay.
    for needed in preflight.list_needed_ports(
        settings.port, settings.http_address, dns_address, mesh_address=options.get("--host")
    ):
        preflight.check_port(needed)
    router = make_router(options, settings, hostname=socket.gethostname(), bridge_address=bridge_address)
    return replace(router, password=password)


def _admit_older_clients(client: Docker, settings: Settings, reporter: Reporter) -> Settings:
    """Let root change the router over TCP if a plugin or proxy of an earlier release runs."""
    if settings.http_changes is not None:
        return settings
    versions = {
        found.name: found.version
        for name in (PLUGIN_CONTAINER, PROXY_CONTAINER)
        if (found := lookup.find_our_container(client, name)) is not None and found.is_running
    }
    managed = find_managed(client)
    if managed is not None and managed.is_enabled:
        versions[SWARM_DRIVER] = managed.version
    older = [name for name, version in versions.items() if version and is_older(version, _FIRST_WITH_SOCKET)]
    if not older:
        return settings
    reporter.notice(
        f"Still running from an earlier version: {', '.join(older)}. So that they can use the router, root"
        " may change it over TCP until the next launch, also from containers with the host's network.\n"
        "To end that: 'weave stop', then 'weave launch'.",
        NoticeCode.NOTE,
    )
    return replace(settings, http_changes=TcpChanges.ROOT)


def _check_network(client: Docker, name: str) -> None:
    """Refuse a network name that another driver uses: the plugin would wait for it forever."""
    facts = networks.inspect_network(client, name) if name else None
    if facts is not None and facts["Name"] == name and facts["Driver"] not in (MESH_DRIVER, GLOBAL_DRIVER):
        raise own_containers.NameTaken(
            f"cannot launch the plugin: there is a network named {name} already (driver {facts['Driver']})",
            hint=f"Remove it: docker network rm {name}. Or choose another name with --mesh-network-name.",
        )


def _warn_of_other_options(found: OurContainer, plugin: Daemon, reporter: Reporter) -> None:
    if parse_daemon("plugin", found.command, plugin.http_address, restarts=plugin.restarts) != plugin:
        reporter.notice(
            f"{found.name} is already running with other options, which were kept.\n"
            "To change them: 'weave stop-plugin', then 'weave launch-plugin'.",
            NoticeCode.OTHER_OPTIONS,
        )


def _check_subnet(options: LaunchOptions, settings: Settings, reporter: Reporter) -> None:
    """Report if the router's default subnet is an unexpected one, or a firewall blocks it."""
    try:
        subnet = RouterClient(settings.http_address).default_subnet()
    except NoAllocator:
        subnet = parse_cidr(DEFAULT_RANGE)
    is_given = (
        options.get("--ipalloc-range") is not None or options.get("--ipalloc-default-subnet") is not None
    )
    if not is_given and str(subnet) != DEFAULT_RANGE:
        reporter.notice(f"Keeping the address range {subnet}, which other hosts share.", NoticeCode.NOTE)
    warn_of_firewall(subnet, reporter)


def launch_managed_plugin(
    client: Docker, settings: Settings, options: LaunchOptions, reporter: Reporter
) -> str:
    """Install or update the plugin for swarms and enable it; returns its ID."""
    if not read_engine_facts(client).is_in_swarm:
        raise DockerError(
            "cannot launch the managed plugin: this host is not part of a swarm",
            hint="First 'docker swarm init', or 'docker swarm join ...' as a manager prints it.\n"
            "Without a swarm: 'weave launch', then 'weave network create'.",
        )
    found = find_managed(client)
    if found is not None and found.version is None:
        raise own_containers.NameTaken(
            f"there is a plugin {SWARM_DRIVER} already, which was not created by weave",
            hint=f"Remove it: docker plugin rm -f {SWARM_DRIVER}",
        )
    ensure_image(client, reporter)
    config = make_config(
        make_daemon("plugin", options, settings).arguments,
        settings.http_address,
        volume=own_containers.ensure_volume(client, settings.state_volume),
        socket=real_host_path(settings.docker_socket),
        variables=lookup.read_image_environment(client, image_name()),
        content=content_id(),
    )
    if found is not None and found.is_made_from(config):
        enable_managed_plugin(client, reporter)
        return found.id
    with uninterruptible():
        if found is not None:
            reporter.progress(f"replacing plugin {SWARM_DRIVER} of weave {found.version}")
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
    made = find_managed(client)
    if made is None:
        raise DockerError(f"plugin {SWARM_DRIVER} was removed while it was launched", hint="Try again.")
    return made.id
