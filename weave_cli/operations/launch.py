"""`weave launch`: starts router, proxy and plugin in this order, and waits until each is ready.

The plugin needs the router's default subnet. On errors and interrupts, what was started is removed.
"""

from __future__ import annotations

from contextlib import AbstractContextManager, ExitStack
from functools import partial

from weave_cli.addresses import Cidr, parse_cidr
from weave_cli.api.answers import NoAllocator
from weave_cli.api.sync import RouterClient
from weave_cli.containers import lookup, own_containers
from weave_cli.containers.client import Docker
from weave_cli.containers.facts import OurContainer
from weave_cli.containers.proxy_spec import ProxyOptions
from weave_cli.containers.specs import PluginOptions, RouterOptions, make_plugin_spec
from weave_cli.contracts.host_files import real_host_path
from weave_cli.error_codes import NoticeCode
from weave_cli.host.bridge import read_bridge
from weave_cli.host.run_directory import prepare_run_directory
from weave_cli.names import DEFAULT_RANGE, PLUGIN_CONTAINER, image_name
from weave_cli.operations import launch_services, services
from weave_cli.operations.bridge import accept_bridges, tear_down, warn_of_firewall
from weave_cli.operations.launch_steps import (
    Launched,
    check_network,
    check_not_running,
    check_router,
    end_container,
    ensure_image,
    make_plugin_check,
    start_container,
    undo_on_failure,
    wait_until,
)
from weave_cli.operations.passwords import choose_password
from weave_cli.operations.plugin_fallback import install_failfast_spec
from weave_cli.operations.plugin_sockets import remove_dead_sockets
from weave_cli.operations.proxy import (
    check_places,
    find_running_proxy,
    serve_proxy,
    undo_proxy_on_failure,
)
from weave_cli.operations.reporter import Reporter
from weave_cli.operations.router_restore import registering_addresses
from weave_cli.operations.stop import end_plugin
from weave_cli.operations.swarm_plugin import enable_managed_plugin
from weave_cli.settings import Settings


def launch(
    client: Docker,
    settings: Settings,
    router: RouterOptions,
    plugin: PluginOptions,
    reporter: Reporter,
    *,
    proxy: ProxyOptions | None = None,
) -> Launched:
    """Start everything that is wanted; a plugin or proxy that is already running stays as it is."""
    if services.are_installed():
        launched = launch_services.launch(client, settings, router, plugin, reporter, proxy=proxy)
    else:
        launched = _launch_containers(client, settings, router, plugin, reporter, proxy)
    if settings.wants_plugin:
        enable_managed_plugin(client, reporter)
    subnet = _find_subnet(settings)
    if (
        router.ipalloc_range is None
        and router.ipalloc_default_subnet is None
        and str(subnet) != DEFAULT_RANGE
    ):
        reporter.notice(f"Keeping the address range {subnet}, which other hosts share.", NoticeCode.NOTE)
    warn_of_firewall(subnet, reporter)
    return launched


def _find_subnet(settings: Settings) -> Cidr:
    """The default subnet of containers."""
    try:
        return RouterClient(settings.http_address).default_subnet()
    except NoAllocator:
        return parse_cidr(DEFAULT_RANGE)


def _launch_containers(
    client: Docker,
    settings: Settings,
    router: RouterOptions,
    plugin: PluginOptions,
    reporter: Reporter,
    proxy: ProxyOptions | None,
) -> Launched:
    password = choose_password(router, settings, reporter)
    check_not_running(client, settings.router_container, "router", router.peers)
    plugin_id = _find_running_plugin(client, plugin, settings, reporter) if settings.wants_plugin else None
    if settings.wants_plugin and plugin_id is None:
        check_network(client, plugin)
    running = None if proxy is None else find_running_proxy(client)
    places = [] if proxy is None or running is not None else check_places(client, proxy, settings, reporter)
    proxy_id = None if running is None else running.id
    with _undo_router_on_failure(client, settings, reporter), ExitStack() as undoings:
        router_id = _serve_router(client, settings, router, password, reporter)
        if proxy is not None and proxy_id is None:
            undoings.enter_context(undo_proxy_on_failure(client))
            proxy_id = serve_proxy(client, settings, proxy, places, reporter)
        if settings.wants_plugin and plugin_id is None:
            # The checks were done above, and the router's launch has built the image.
            plugin_id = _serve_plugin(client, settings, plugin, reporter)
    return Launched(router=router_id, plugin=plugin_id, proxy=proxy_id)


def launch_router(client: Docker, settings: Settings, options: RouterOptions, reporter: Reporter) -> str:
    """Start the router and wait until it is ready; returns the ID of its container, or its service."""
    if services.are_installed():
        return launch_services.launch_router(client, settings, options, reporter)
    return _serve_router(client, settings, options, choose_password(options, settings, reporter), reporter)


def _serve_router(
    client: Docker, settings: Settings, options: RouterOptions, password: bytes | None, reporter: Reporter
) -> str:
    check_not_running(client, settings.router_container, "router", options.peers)
    spec = check_router(client, settings, options, password, reporter)
    ensure_image(client, reporter)
    api = RouterClient(settings.http_address)
    with _undo_router_on_failure(client, settings, reporter):
        accept_bridges(reporter)
        prepare_run_directory(settings.http_address)
        with registering_addresses(client, api, reporter):
            container_id = start_container(client, spec, reporter)
            wait_until(api.is_ready, client, container_id, settings.router_container, reporter)
    return container_id


def launch_plugin(client: Docker, settings: Settings, options: PluginOptions, reporter: Reporter) -> str:
    """Start the plugin and wait until it listens and has created its network; returns the container ID.

    Without a router, the plugin creates its network later. Without address allocation, it creates none.
    """
    if services.are_installed():
        return launch_services.launch_plugin(client, settings, options, reporter)
    running = _find_running_plugin(client, options, settings, reporter)
    if running is not None:
        return running
    check_network(client, options)
    ensure_image(client, reporter)
    return _serve_plugin(client, settings, options, reporter)


def _serve_plugin(client: Docker, settings: Settings, options: PluginOptions, reporter: Reporter) -> str:
    remove_dead_sockets()
    install_failfast_spec(reporter)
    docker_socket = real_host_path(settings.docker_socket)
    spec = make_plugin_spec(options, settings, image=image_name(), docker_socket=docker_socket)
    is_serving = make_plugin_check(client, spec.command, settings.http_address)
    with undo_on_failure(client, PLUGIN_CONTAINER, partial(end_plugin, client)):
        container_id = start_container(client, spec, reporter)
        wait_until(is_serving, client, container_id, PLUGIN_CONTAINER, reporter)
    return container_id


def _find_running_plugin(
    client: Docker, options: PluginOptions, settings: Settings, reporter: Reporter
) -> str | None:
    """ID of a running plugin. Raises an error if its name is taken, or if Docker keeps restarting it."""
    found = lookup.find_our_container(client, PLUGIN_CONTAINER)
    if found is None or not (found.is_ours and found.is_running):
        check_not_running(client, PLUGIN_CONTAINER, "plugin")
        return None
    if found.command != make_plugin_spec(options, settings, image=image_name()).command:
        reporter.notice(
            f"{PLUGIN_CONTAINER} is already running with other options, which were kept.\n"
            "To change them: 'weave stop-plugin', then 'weave launch-plugin'.",
            NoticeCode.OTHER_OPTIONS,
        )
    return found.id


def _undo_router_on_failure(
    client: Docker, settings: Settings, reporter: Reporter
) -> AbstractContextManager[None]:
    """On errors and interrupts, remove the container, and volume and bridge if they did not exist before."""
    had_volume, had_bridge = (
        own_containers.has_volume(client, settings.state_volume),
        read_bridge() is not None,
    )

    def undo(made: OurContainer) -> None:
        end_container(client, made)
        if not had_volume:
            own_containers.remove_volume(client, settings.state_volume)
        if not had_bridge:
            tear_down(reporter)

    return undo_on_failure(client, settings.router_container, undo)
