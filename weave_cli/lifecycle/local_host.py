"""The operations of launch, stop and reset that affect the host directly, rather than through Docker."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterable
from contextlib import AbstractContextManager
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from weave_cli.attach.bridge import (
    accept_bridges,
    has_foreign_bridge,
    list_bridge_removals,
    tear_down,
    warn_about_firewall,
)
from weave_cli.attach.router_restore import registering_addresses
from weave_cli.base.plan import PlannedAction
from weave_cli.base.reporter import Reporter
from weave_cli.base.settings import read_settings
from weave_cli.deploy import address_pools, plugin_fallback, plugin_sockets
from weave_cli.deploy.image.builder import ensure_image
from weave_cli.deploy.proxy_beacon import find_proxy
from weave_cli.deploy.systemd import services
from weave_cli.deploy.systemd.boot_guard import update_boot_guard
from weave_cli.engine.connection.client import Docker
from weave_cli.host.devices.bridge import read_bridge
from weave_cli.host.firewall.own_rules import remove_host_redirection
from weave_cli.host.network import list_our_devices
from weave_cli.host.system.run_directory import prepare_run_directory
from weave_cli.host.system.socket_handover import serve_handover
from weave_cli.lifecycle.checks.host import check_range, check_tun
from weave_cli.lifecycle.checks.ports import NeededPort, check_port
from weave_cli.lifecycle.host_setup import list_foreign_files, list_missing_files, restore_files
from weave_cli.net.addresses import Cidr
from weave_cli.router_api.sync import RouterClient


@dataclass(frozen=True, kw_only=True)
class Host:
    """The host's network, files and sockets. `LOCAL_HOST` names the function behind each operation."""

    check_port: Callable[[NeededPort], None]
    check_range: Callable[[str | None, Reporter], None]
    check_tun: Callable[[], None]
    ensure_image: Callable[[Docker, Reporter], None]
    sleep: Callable[[float], None]

    has_bridge: Callable[[], bool]
    has_foreign_bridge: Callable[[Docker], bool]
    list_devices: Callable[[], Iterable[str]]
    allow_bridge_traffic: Callable[[Reporter], None]
    check_firewall: Callable[[Cidr, Reporter], None]
    remove_dns_redirection: Callable[[], None]
    remove_network_setup: Callable[[Docker, Reporter], None]
    list_network_setup: Callable[[Docker], Iterable[PlannedAction]]

    list_missing_files: Callable[[bool], Iterable[str]]
    list_foreign_files: Callable[[], Iterable[str]]
    restore_files: Callable[[bool, str, Reporter], None]
    update_boot_guard: Callable[[RouterClient, Reporter], None]

    prepare_control_socket: Callable[[str], None]
    restoring_addresses: Callable[[Docker, RouterClient, Reporter], AbstractContextManager[None]]
    serve_handover: Callable[[], AbstractContextManager[None]]
    uninstall_services: Callable[[], None]

    is_proxy_listening: Callable[[], bool]
    is_plugin_listening: Callable[[], bool]
    list_sockets: Callable[[], Iterable[Path]]
    remove_dead_sockets: Callable[[], None]
    serve_fallback: Callable[[], AbstractContextManager[None]]
    install_failfast_spec: Callable[[Reporter], None]
    list_failfast_specs: Callable[[], Iterable[Path]]
    remove_failfast_spec: Callable[[], None]


def _check_range(address_range: str | None, reporter: Reporter) -> None:
    check_range(address_range, reporter)
    address_pools.check_pools(read_settings(), address_range, reporter)


LOCAL_HOST: Final = Host(
    check_port=check_port,
    check_range=_check_range,
    check_tun=check_tun,
    ensure_image=ensure_image,
    sleep=time.sleep,
    has_bridge=lambda: bool(read_bridge()),
    has_foreign_bridge=has_foreign_bridge,
    list_devices=list_our_devices,
    allow_bridge_traffic=accept_bridges,
    check_firewall=warn_about_firewall,
    remove_dns_redirection=remove_host_redirection,
    remove_network_setup=tear_down,
    list_network_setup=list_bridge_removals,
    list_missing_files=list_missing_files,
    list_foreign_files=list_foreign_files,
    restore_files=restore_files,
    update_boot_guard=update_boot_guard,
    prepare_control_socket=prepare_run_directory,
    restoring_addresses=registering_addresses,
    serve_handover=serve_handover,
    uninstall_services=services.uninstall,
    is_proxy_listening=lambda: find_proxy() is not None,
    is_plugin_listening=plugin_sockets.is_plugin_listening,
    list_sockets=plugin_sockets.list_sockets,
    remove_dead_sockets=plugin_sockets.remove_dead_sockets,
    serve_fallback=plugin_fallback.serve_fallback,
    install_failfast_spec=plugin_fallback.install_failfast_spec,
    list_failfast_specs=plugin_fallback.list_failfast_specs,
    remove_failfast_spec=plugin_fallback.remove_failfast_spec,
)
