"""Creates, starts, stops and waits for daemons, as Docker containers or as systemd services."""

from __future__ import annotations

import json
from abc import ABC, abstractmethod
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import replace
from typing import Final

from weave_cli.base.clock import read_steady
from weave_cli.base.constants import NETWORK_TASK, OPTIONS_LABEL, PLUGIN_STATE
from weave_cli.base.directories import make_directory
from weave_cli.base.error_codes import Code, NoticeCode
from weave_cli.base.errors import DockerError, HostError, RouterError, WeaveError
from weave_cli.base.host_files import on_host, real_host_path
from weave_cli.base.host_port import host_of
from weave_cli.base.reporter import Reporter
from weave_cli.base.settings import Settings
from weave_cli.daemon.exit_record import find_exit_record
from weave_cli.deploy import own_containers
from weave_cli.deploy.config.launch_options import Daemon
from weave_cli.deploy.helper.mount_probe import can_mount
from weave_cli.deploy.host_state import STAGED_SUFFIX
from weave_cli.deploy.specs import (
    DEVICES_MOUNT,
    ContainerSpec,
    find_option,
    make_plugin_spec,
    make_proxy_spec,
    make_router_spec,
)
from weave_cli.deploy.systemd import services
from weave_cli.deploy.systemd.service_units import SERVICE_SENTINEL, SERVICE_STATE, SOCKET_UNIT, make_units
from weave_cli.engine import lookup, networks
from weave_cli.engine.connection.client import Docker
from weave_cli.host.netlink.interfaces import find_dns_address
from weave_cli.host.system import systemd
from weave_cli.host.system.avahi import list_avahi_mounts
from weave_cli.lifecycle.local_host import Host
from weave_cli.router_api.sync import RouterClient

_POLL_S: Final = 0.1
_POLLS_PER_CHECK: Final = 5  # querying Docker or systemd costs more than probing the daemon
_POLLS_PER_REPORT: Final = 20  # the report of a large mesh costs still more
_LOG_LINES: Final = 10
#: Files that differ between cloned machines.
_IDENTITY_FILES: Final = (
    "/etc/machine-id",
    "/var/lib/dbus/machine-id",
    "/sys/class/dmi/id/product_uuid",
    "/sys/hypervisor/uuid",
)


class Supervisor(ABC):
    """Runs daemons. `name` is that of a container or unit."""

    def __init__(self, client: Docker, host: Host, settings: Settings, reporter: Reporter) -> None:
        self._client = client
        self._host = host
        self._settings = settings
        self._reporter = reporter

    @abstractmethod
    def create(self, daemon: Daemon, name: str) -> None:
        """Create the container or unit, without starting it."""

    @abstractmethod
    def start(self, daemon: Daemon, name: str) -> None:
        """Start the daemon without waiting."""

    @abstractmethod
    def stop(self, name: str) -> None:
        """Stop the daemon. It still starts at the next boot."""

    @abstractmethod
    def remove(self, name: str) -> None:
        """Stop the daemon permanently."""

    @abstractmethod
    def _check_starting(self, name: str, waited_s: float, *, is_new: bool) -> None:
        """Raise WeaveError if the daemon exited or timed out. One restart counts, as more would follow."""

    def wait(self, daemon: Daemon, name: str, *, is_new: bool) -> None:
        """Wait until the daemon is ready. is_new: this command has started it."""
        # A plugin creates its network only when it starts.
        is_ready = _make_ready_check(
            self._client, self._host, daemon if is_new else replace(daemon, network="")
        )
        self._reporter.progress(f"waiting for {name}")
        started = read_steady()
        polls = 0
        while not is_ready():
            if polls % _POLLS_PER_CHECK == 0:
                self._check_starting(name, read_steady() - started, is_new=is_new)
            self._host.sleep(_POLL_S)
            polls += 1
            if is_new and daemon.network and polls % _POLLS_PER_REPORT == 0:
                _check_network_task(daemon)


class Containers(Supervisor):
    """Runs daemons as Docker containers."""

    limit_s = 120

    def create(self, daemon: Daemon, name: str) -> None:
        spec = self._make_spec(daemon)
        for warning in spec.extra.warnings:
            self._reporter.notice(warning, NoticeCode.IGNORED)
        labelled = replace(spec, name=name, labels={OPTIONS_LABEL: json.dumps(daemon.values, sort_keys=True)})
        own_containers.create_container(self._client, labelled, is_staged=name != spec.name)

    def start(self, daemon: Daemon, name: str) -> None:
        if daemon.component == "plugin":
            self._host.install_failfast_spec(self._reporter)
            self._host.remove_dead_sockets()
        self._reporter.progress(f"starting container {name}")
        own_containers.start_container(self._client, name, name=name.removesuffix(STAGED_SUFFIX))

    def stop(self, name: str) -> None:
        self._reporter.progress(f"stopping {name}")
        own_containers.stop_container(self._client, name)

    def remove(self, name: str) -> None:
        own_containers.end_container(self._client, name)

    def _make_spec(self, daemon: Daemon) -> ContainerSpec:
        if daemon.component == "router":
            return self._make_router_spec(daemon)
        docker_socket = real_host_path(self._settings.docker_socket)
        if daemon.component == "proxy":
            return make_proxy_spec(daemon, daemon.settings, docker_socket)
        facts = self._client.facts
        return make_plugin_spec(
            daemon, daemon.settings, docker_socket, facts.directory_to_correct, facts.root_directory
        )

    def _make_router_spec(self, router: Daemon) -> ContainerSpec:
        files = [path for path in _IDENTITY_FILES if on_host(path).is_file()]
        spec = make_router_spec(router, router.settings, [*files, *list_avahi_mounts()])
        if router.password is not None and can_mount(self._client, DEVICES_MOUNT):
            return replace(spec, mounts=(*spec.mounts, DEVICES_MOUNT))
        return spec

    def _check_starting(self, name: str, waited_s: float, *, is_new: bool) -> None:
        existing = lookup.find_our_container(self._client, name)
        name = name.removesuffix(STAGED_SUFFIX)
        if existing is None:
            hint = "Another program removed it; try again."
            raise DockerError(f"{name} was removed while starting", hint=hint, code=Code.START_FAILED)
        if not existing.is_running or existing.restart_count > 0:
            timeout = None
            hint = "It was removed, so that Docker does not restart it forever."
        elif waited_s > self.limit_s:
            timeout = f"after {self.limit_s} s"
            hint = "It was removed. Try again with --log-level=debug."
        else:
            return
        lines = lookup.read_last_log_lines(self._client, existing.id, count=_LOG_LINES)
        raise _explain_failure(
            DockerError, name, timeout, lines, hint if is_new else f"See 'docker logs {name}'."
        )


class Services(Supervisor):
    """Runs the router and plugin as systemd services."""

    limit_s = 60

    def create(self, daemon: Daemon, name: str) -> None:
        if daemon.component == "router":
            services.save_password(daemon.password)
            on_host(SERVICE_SENTINEL).unlink(missing_ok=True)
        systemd.write_units(self.make_units([daemon]))
        systemd.control("daemon-reload")

    def make_units(self, daemons: Sequence[Daemon]) -> dict[str, str]:
        return make_units(
            map(_follow_bridge, daemons),
            self._settings.docker_socket,
            services.list_units(),
            self._client.facts.directory_to_correct,
        )

    def stop(self, name: str) -> None:
        """Stop the service. The plugin's sockets keep listening, so Docker's calls wait for the next one."""
        self._reporter.progress(f"stopping {name}")
        systemd.control("stop", name)
        with suppress(HostError):  # units that did not fail have nothing to reset
            systemd.control("reset-failed", name)

    def remove(self, name: str) -> None:
        services.stop(name)

    def start(self, daemon: Daemon, name: str) -> None:
        if daemon.component == "plugin":
            self._host.install_failfast_spec(self._reporter)
        self._reporter.progress(f"starting {name}")
        # Only a directory that exists can be hidden from the router.
        make_directory(on_host(SERVICE_STATE) / PLUGIN_STATE, mode=0o755)
        sockets = [SOCKET_UNIT] if daemon.component == "plugin" else []
        systemd.control("enable" if daemon.restarts else "disable", *sockets, name)
        if sockets:
            systemd.control("start", *sockets)
        systemd.control("start", "--no-block", name)

    def _check_starting(self, name: str, waited_s: float, *, is_new: bool) -> None:
        properties = systemd.read_properties(name, "ActiveState", "NRestarts")
        is_dead = properties.get("ActiveState") == "failed" or int(properties.get("NRestarts") or 0) > 0
        if is_dead or waited_s > self.limit_s:
            try:
                lines = systemd.read_journal(name, count=_LOG_LINES)
            except HostError:
                lines = []
            hint = f"See 'journalctl --unit={name}'."
            if is_new:
                hint = f"It was stopped. {hint}"
            raise _explain_failure(HostError, name, None if is_dead else "in time", lines, hint)


def _follow_bridge(daemon: Daemon) -> Daemon:
    """Add --dns-follows-bridge if weaveDNS listens on Docker's bridge, which has no address yet at boot.

    Routers launched with --dns-listen-address lack that option.
    """
    address = host_of(find_option(daemon.arguments, "--dns-listen-address"))
    bridge = daemon.settings.docker_bridge
    if "--dns-follows-bridge" in daemon.arguments or address != find_dns_address(bridge):
        return daemon
    return replace(daemon, arguments=(*daemon.arguments, "--dns-follows-bridge"))


def _make_ready_check(client: Docker, host: Host, daemon: Daemon) -> Callable[[], bool]:
    api = RouterClient(daemon.http_address)
    if daemon.component == "router":
        return api.is_ready
    if daemon.component == "proxy":
        return host.is_proxy_listening
    # Without a router, the plugin creates its network later. Without address allocation, it creates none.
    network = daemon.network
    if network and api.is_ready() and api.has_allocator():
        return lambda: host.is_plugin_listening() and bool(networks.list_named(client, network))
    return host.is_plugin_listening


def _check_network_task(plugin: Daemon) -> None:
    """Raise DockerError if the plugin has told the router that Docker keeps refusing its network."""
    with suppress(RouterError):
        for entry in RouterClient(plugin.http_address).read_report().get("FailingTasks", ()):
            if entry["Task"] == NETWORK_TASK:
                raise DockerError(
                    f"the plugin cannot start: {entry['Error'].removeprefix('QueryError: ')}",
                    hint="Make Docker accept that network, or do without it: --mesh-network-name=''",
                    code=Code.START_FAILED,
                )


def _explain_failure(
    error_class: type[WeaveError], name: str, timeout: str | None, lines: Sequence[str], hint: str
) -> WeaveError:
    """Describe a failed start. timeout: such as "after 120 s"; None if it exited. lines: its log's end."""
    if timeout is None and (record := find_exit_record(lines)):
        return error_class(
            f"{name} cannot start: {record.message}", hint=record.hint or hint, code=Code.START_FAILED
        )
    outcome = "died while starting" if timeout is None else f"was not ready {timeout}"
    log = "\n".join(f"  {line}" for line in lines) or "  (nothing)"
    return error_class(f"{name} {outcome}; last log lines:\n{log}", hint=hint, code=Code.START_FAILED)
