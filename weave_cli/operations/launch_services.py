"""`weave launch` on a host with `weave install-service`: writes the options into the units and starts them.

On errors and interrupts, the services are stopped; the units keep the new options.
"""

from __future__ import annotations

import time
from collections.abc import Callable
from contextlib import ExitStack
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Final

from weave_cli.api.sync import RouterClient
from weave_cli.containers.client import Docker
from weave_cli.containers.proxy_spec import ProxyOptions
from weave_cli.containers.specs import PluginOptions, RouterOptions, make_plugin_spec
from weave_cli.error_codes import Code
from weave_cli.errors import HostProblem
from weave_cli.host import systemd
from weave_cli.host.run_directory import prepare_run_directory
from weave_cli.interrupts import undone_by
from weave_cli.names import PLUGIN_CONTAINER, ROUTER_CONTAINER, image_name
from weave_cli.operations import service_units, services
from weave_cli.operations.bridge import accept_bridges
from weave_cli.operations.launch_steps import (
    Launched,
    already_running,
    check_network,
    check_router,
    find_refusal,
    indent,
    make_plugin_check,
)
from weave_cli.operations.passwords import choose_password
from weave_cli.operations.plugin_fallback import install_failfast_spec
from weave_cli.operations.proxy import find_running_proxy, launch_proxy, undo_proxy_on_failure
from weave_cli.operations.reporter import Reporter
from weave_cli.operations.router_restore import registering_addresses
from weave_cli.operations.service_units import PLUGIN_UNIT, ROUTER_UNIT, SERVICE_PASSWORD, ServicePlan
from weave_cli.settings import Settings

_POLL_S: Final = 0.1
_LIMIT_S: Final = 60.0
_LOG_LINES: Final = 10


def launch(
    client: Docker,
    settings: Settings,
    router: RouterOptions,
    plugin: PluginOptions,
    reporter: Reporter,
    *,
    proxy: ProxyOptions | None = None,
) -> Launched:
    """Start the services, and the proxy as a container; a running plugin or proxy stays as it is."""
    _check_not_running(router)
    if settings.wants_plugin and services.find_service(PLUGIN_CONTAINER) is None:
        check_network(client, plugin)
    router_name = launch_router(client, settings, router, reporter)
    with undone_by(partial(services.stop, ROUTER_UNIT)), ExitStack() as undoings:
        proxy_id = None
        if proxy is not None:
            undoings.enter_context(undo_proxy_on_failure(client))
            running = find_running_proxy(client)
            proxy_id = running.id if running else launch_proxy(client, settings, proxy, reporter)
        plugin_name = launch_plugin(client, settings, plugin, reporter) if settings.wants_plugin else None
    return Launched(router=router_name, plugin=plugin_name, proxy=proxy_id)


def launch_router(client: Docker, settings: Settings, options: RouterOptions, reporter: Reporter) -> str:
    """Start the router and wait until it is ready; returns the name of its service."""
    _check_not_running(options)
    password = choose_password(options, settings, reporter)
    spec = check_router(client, settings, options, password, reporter)
    save_password(password)
    command = service_units.router_service_command(spec.command)
    plan = replace(make_plan(settings, router=command), router_restarts=options.restarts)
    services.write(service_units.write_units(plan))
    services.forget_launch()
    accept_bridges(reporter)
    serve_router(client, command, reporter)
    return ROUTER_UNIT


def launch_plugin(client: Docker, settings: Settings, options: PluginOptions, reporter: Reporter) -> str:
    """Start the plugin and wait until it has created its network; returns the name of its service."""
    if services.find_service(PLUGIN_CONTAINER) is not None:
        return PLUGIN_UNIT
    check_network(client, options)
    command = service_units.plugin_service_command(
        make_plugin_spec(options, settings, image=image_name()).command,
        http_address=settings.http_address,
    )
    plan = replace(make_plan(settings, plugin=command), plugin_restarts=options.restarts)
    services.write(service_units.write_units(plan))
    serve_plugin(client, command, reporter)
    return PLUGIN_UNIT


def serve_router(client: Docker, command: tuple[str, ...], reporter: Reporter) -> None:
    """Start the installed unit, and wait until it is ready."""
    address = service_units.find_http_address(command)
    api = RouterClient(address)
    prepare_run_directory(address)
    reporter.progress(f"starting {ROUTER_UNIT}")
    with undone_by(partial(services.stop, ROUTER_UNIT)):
        with registering_addresses(client, api, reporter):
            services.start_router()
            _wait_until(api.is_ready, ROUTER_UNIT, reporter)


def serve_plugin(client: Docker, command: tuple[str, ...], reporter: Reporter) -> None:
    """Start the installed units of plugin and sockets, and wait until they are ready."""
    is_serving = make_plugin_check(client, command, service_units.find_http_address(command))
    install_failfast_spec(reporter)
    reporter.progress(f"starting {PLUGIN_UNIT}")
    with undone_by(partial(services.stop, PLUGIN_UNIT)):
        services.start_plugin()
        _wait_until(is_serving, PLUGIN_UNIT, reporter)


def make_plan(
    settings: Settings, *, router: tuple[str, ...] = (), plugin: tuple[str, ...] = ()
) -> ServicePlan:
    """Combine new commands with those of the installed units."""
    units = [systemd.read_unit(name) or "" for name in (ROUTER_UNIT, PLUGIN_UNIT)]
    old_router, old_plugin = map(service_units.read_command, units)
    return ServicePlan(
        router=router or old_router,
        plugin=plugin or old_plugin or None,
        docker_host=f"unix://{settings.docker_socket}",
        router_restarts=service_units.restarts(units[0]),
        plugin_restarts=service_units.restarts(units[1]),
    )


def save_password(password: bytes | None) -> None:
    """Write a file that only root can read, or remove it."""
    path = Path(SERVICE_PASSWORD)
    path.unlink(missing_ok=True)
    if password is not None:
        path.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
        path.touch(mode=0o600)
        path.write_bytes(password + b"\n")


def _check_not_running(options: RouterOptions) -> None:
    found = services.find_service(ROUTER_CONTAINER)
    if found is not None and found.is_running:
        raise already_running(found.name, "router", options.peers)


def _wait_until(is_ready: Callable[[], bool], unit: str, reporter: Reporter) -> None:
    reporter.progress(f"waiting for {unit}")
    started = time.monotonic()
    while not is_ready():
        facts = systemd.read_properties(unit, "ActiveState", "NRestarts")
        is_dead = facts.get("ActiveState") == "failed" or int(facts.get("NRestarts") or 0) > 0
        if is_dead or time.monotonic() - started > _LIMIT_S:
            lines = services.read_last_log_lines(unit, count=_LOG_LINES)
            if is_dead and (refusal := find_refusal(lines)):
                raise HostProblem(
                    f"{unit} cannot start: {refusal[0]}", hint=refusal[1], code=Code.START_FAILED
                )
            raise HostProblem(
                f"{unit} {'died while starting' if is_dead else 'was not ready in time'};"
                f" last log lines:\n{indent(lines)}",
                hint=f"It was stopped again. See 'journalctl --unit={unit}'.",
                code=Code.START_FAILED,
            )
        time.sleep(_POLL_S)
