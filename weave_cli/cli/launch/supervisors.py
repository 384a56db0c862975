"""Starts daemons and waits until they are ready: as Docker containers or as systemd services."""

from __future__ import annotations

import socket
import time
from abc import ABC, abstractmethod
from collections.abc import Callable, Sequence
from contextlib import ExitStack, suppress
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Final

from weave_cli.base.error_codes import Code, NoticeCode
from weave_cli.base.errors import DockerError, HostError, WeaveError
from weave_cli.base.escaping import quote_word
from weave_cli.base.host_files import on_host, real_host_path
from weave_cli.base.host_port import host_of
from weave_cli.base.interrupts import uninterruptible
from weave_cli.base.names import BRIDGE, PLUGIN_STATE, WAIT_VOLUME
from weave_cli.base.reporter import Reporter
from weave_cli.base.settings import Settings
from weave_cli.cli.launch.local_host import Host
from weave_cli.cli.launch.stop import remove_plugin
from weave_cli.daemon.exit_record import find_exit_record
from weave_cli.deploy import own_containers, services
from weave_cli.deploy.container_copies import copy_container, find_copied_image, start_copy
from weave_cli.deploy.launch_options import Component, Daemon, container_name
from weave_cli.deploy.resumer import remove_resumers
from weave_cli.deploy.service_units import SERVICE_PASSWORD, SERVICE_STATE, SOCKET_UNIT, UNITS, make_units
from weave_cli.deploy.specs import (
    ContainerSpec,
    find_option,
    make_plugin_spec,
    make_proxy_spec,
    make_router_spec,
)
from weave_cli.deploy.state_files import SENTINEL
from weave_cli.engine import lookup, networks
from weave_cli.engine.client import Docker
from weave_cli.engine.facts import OurContainer
from weave_cli.host.netlink.interfaces import find_dns_address
from weave_cli.host.system import systemd
from weave_cli.router_api.sync import RouterClient

_POLL_S: Final = 0.1
_POLLS_PER_CHECK: Final = 5  # querying Docker or systemd costs more than probing the daemon
_LOG_LINES: Final = 10
#: Files that differ between cloned machines.
_IDENTITY_FILES: Final = (
    "/etc/machine-id",
    "/var/lib/dbus/machine-id",
    "/sys/class/dmi/id/product_uuid",
    "/sys/hypervisor/uuid",
)


class Supervisor(ABC):
    """Runs daemons. A daemon's ID is its container ID or its unit name."""

    def __init__(self, client: Docker, host: Host, settings: Settings, reporter: Reporter) -> None:
        self._client = client
        self._host = host
        self._settings = settings
        self._reporter = reporter

    @abstractmethod
    def find_running(self, component: Component) -> OurContainer | None:
        """Return the running daemon, or None if one can be started. Raises WeaveError for a conflict."""

    @abstractmethod
    def prepare(self, daemons: Sequence[Daemon]) -> None:
        """Do the work that must precede the start of any of the daemons."""

    @abstractmethod
    def make_undo(self, daemon: Daemon) -> Callable[[], None]:
        """Return a function that rolls a start back. Call this before the start."""

    @abstractmethod
    def make_restore(self, existing: OurContainer, daemon: Daemon) -> Callable[[], None]:
        """Return a function that runs a daemon again as it runs now."""

    @abstractmethod
    def vacate(self, component: Component) -> None:
        """Stop the daemon, if there is one, for a replacement that has been prepared."""

    @abstractmethod
    def start(self, daemon: Daemon) -> str:
        """Start the daemon without waiting, and return its ID."""

    @abstractmethod
    def name(self, component: Component) -> str:
        """Return the name of the daemon's container or unit."""

    @abstractmethod
    def _check_starting(self, daemon_id: str, name: str, waited_s: float) -> None:
        """Raise WeaveError if the daemon exited or timed out. One restart counts, as more would follow."""

    def check_not_running(self, component: Component, peers: Sequence[str] = ()) -> None:
        """Raise AlreadyRunningError if it is running. peers: those on the command line, for the hint."""
        if (existing := self.find_running(component)) is not None:
            hint = f"You can stop it with 'weave stop-{component}', or change options with 'weave relaunch'."
            if peers:
                hint = f"To add peers, run 'weave connect {' '.join(map(quote_word, peers))}'.\n{hint}"
            raise own_containers.AlreadyRunningError(f"{existing.name} is already running", hint=hint)

    def serve(self, daemon: Daemon, start: Callable[[], str] | None = None) -> str:
        """Start the daemon, by default with `self.start`, wait until it is ready, and return its ID."""
        with ExitStack() as stack:
            if daemon.component == "router":
                self._host.prepare_control_socket(daemon.http_address)
                api = RouterClient(daemon.http_address)
                stack.enter_context(self._host.restoring_addresses(self._client, api, self._reporter))
            daemon_id = start() if start else self.start(daemon)
            self.wait(daemon, daemon_id)
        return daemon_id

    def wait(self, daemon: Daemon, daemon_id: str) -> None:
        name, is_ready = self.name(daemon.component), _make_ready_check(self._client, self._host, daemon)
        self._reporter.progress(f"waiting for {name}")
        started, polls = time.monotonic(), 0
        while not is_ready():
            if polls % _POLLS_PER_CHECK == 0:
                self._check_starting(daemon_id, name, time.monotonic() - started)
            self._host.sleep(_POLL_S)
            polls += 1


class Containers(Supervisor):
    """Runs daemons as Docker containers."""

    limit_s = 120
    _has_image = False

    def find_running(self, component: Component) -> OurContainer | None:
        """Return the daemon's running container, if any, and remove a stopped one."""
        name = self.name(component)
        existing = lookup.find_our_container(self._client, name)
        if existing is not None and existing.is_ours and existing.is_running:
            return existing
        remove_resumers(self._client)
        if existing is None:
            return None
        if not existing.is_ours:
            state = "another running container" if existing.is_running else "another container"
            raise own_containers.NameInUseError(
                f"cannot launch the {component}: there is {state} named {name} (image {existing.image})",
                hint=f"Rename or remove it: docker rm -f {name}",
            )
        if existing.status == "restarting":
            raise own_containers.RestartingError(
                f"{name} keeps restarting",
                hint=f"See 'docker logs {name}'; you can stop it with 'weave stop-{component}'.",
            )
        own_containers.remove_container(self._client, existing.id)
        return None

    def prepare(self, daemons: Sequence[Daemon]) -> None:
        for daemon in daemons:
            for warning in self._make_spec(daemon).extra.warnings:
                self._reporter.notice(warning, NoticeCode.IGNORED)
        if daemons and not self._has_image:
            self._host.ensure_image(self._client, self._reporter)
            self._has_image = True

    def make_undo(self, daemon: Daemon) -> Callable[[], None]:
        """Return a function that rolls back the start of a daemon.

        The rollback also removes the daemon's volume and the bridge, unless they existed before.
        """
        client, component = self._client, daemon.component
        volume = WAIT_VOLUME if component == "proxy" else self._settings.state_volume
        creates_volume = component != "plugin" and not own_containers.has_volume(client, volume)
        had_device = any(name == BRIDGE for _, name in socket.if_nameindex())

        def undo() -> None:
            container = lookup.find_our_container(client, self.name(component))
            if container is None or not container.is_ours:
                return
            if component == "plugin":
                remove_plugin(client, self._host, container, daemon.network)
            else:
                own_containers.end_container(client, container.id)
            if creates_volume and component == "proxy":  # a client may have created a container already
                own_containers.remove_unused_volume(client, volume)
            elif creates_volume:
                own_containers.remove_volume(client, volume)
            if component == "router" and not (had_device and self._host.has_bridge()):
                self._host.remove_network_setup(self._reporter)

        return undo

    def make_restore(self, existing: OurContainer, daemon: Daemon) -> Callable[[], None]:
        copy = copy_container(self._client, existing)

        def start() -> str:
            start_copy(self._client, copy, find_copied_image(self._client, copy))
            return lookup.get_container_id(self._client, existing.name)

        def restore() -> None:
            self.vacate(daemon.component)
            self.serve(daemon, start)

        return restore

    def vacate(self, component: Component) -> None:
        remove_resumers(self._client)
        container = lookup.find_our_container(self._client, self.name(component))
        if container is not None and container.is_ours:
            self._reporter.progress(f"stopping {container.name}")
            with uninterruptible():
                own_containers.end_container(self._client, container.id)
        if component == "plugin":
            self._host.remove_dead_sockets()

    def start(self, daemon: Daemon) -> str:
        if daemon.component == "plugin":
            self._host.install_failfast_spec(self._reporter)
            self._host.remove_dead_sockets()
        spec = self._make_spec(daemon)
        self._reporter.progress(f"starting container {spec.name}")
        with uninterruptible():
            container_id = own_containers.create_container(self._client, spec)
            own_containers.start_container(self._client, container_id, name=spec.name)
        return container_id

    def _make_spec(self, daemon: Daemon) -> ContainerSpec:
        if daemon.component == "router":
            files = [path for path in _IDENTITY_FILES if on_host(path).is_file()]
            return make_router_spec(daemon, daemon.settings, files)
        docker_socket = real_host_path(self._settings.docker_socket)
        if daemon.component == "proxy":
            return make_proxy_spec(daemon, daemon.settings, docker_socket)
        directory = self._client.facts.directory_to_correct
        return make_plugin_spec(daemon, daemon.settings, docker_socket, directory)

    def name(self, component: Component) -> str:
        return container_name(component, self._settings)

    def _check_starting(self, daemon_id: str, name: str, waited_s: float) -> None:
        existing = lookup.find_our_container(self._client, daemon_id)
        if existing is None:
            hint = "Another program removed it; try again."
            raise DockerError(f"{name} was removed while starting", hint=hint, code=Code.START_FAILED)
        if not existing.is_running or existing.restart_count > 0:
            timeout, hint = None, "It was removed, so that Docker does not restart it forever."
        elif waited_s > self.limit_s:
            timeout, hint = f"after {self.limit_s} s", "It was removed. Try again with --log-level=debug."
        else:
            return
        lines = lookup.read_last_log_lines(self._client, daemon_id, count=_LOG_LINES)
        raise _explain_failure(DockerError, name, timeout, lines, hint)


class Services(Supervisor):
    """Runs the router and plugin as systemd services."""

    limit_s = 60

    def find_running(self, component: Component) -> OurContainer | None:
        existing = services.find_service(container_name(component, self._settings))
        # systemd starts an enabled plugin at Docker's next call.
        return existing if existing is not None and (existing.is_running or component == "plugin") else None

    def prepare(self, daemons: Sequence[Daemon]) -> None:
        for daemon in daemons:
            if daemon.component == "router":
                save_password(daemon.password)
                SENTINEL.unlink(missing_ok=True)
        if daemons:
            self.write_units(daemons)

    def make_units(self, daemons: Sequence[Daemon]) -> dict[str, str]:
        return make_units(
            map(_follow_bridge, daemons),
            self._settings.docker_socket,
            services.list_units(),
            self._client.facts.directory_to_correct,
        )

    def write_units(self, daemons: Sequence[Daemon]) -> None:
        if systemd.write_units(self.make_units(daemons)):
            systemd.control("daemon-reload")

    def make_undo(self, daemon: Daemon) -> Callable[[], None]:
        return partial(services.stop, UNITS[daemon.component])

    def make_restore(self, existing: OurContainer, daemon: Daemon) -> Callable[[], None]:
        """Return a function that runs the service again with its current options.

        Only the options are restored: services always run the installed files.
        """

        def restore() -> None:
            self.prepare([daemon])
            self.vacate(daemon.component)
            self.serve(daemon)

        return restore

    def vacate(self, component: Component) -> None:
        """Stop the daemon's service before it is replaced.

        The plugin's sockets keep listening, so Docker's calls wait for the new process.
        """
        self._reporter.progress(f"stopping {UNITS[component]}")
        systemd.control("stop", UNITS[component])
        with suppress(HostError):  # units that did not fail have nothing to reset
            systemd.control("reset-failed", UNITS[component])

    def start(self, daemon: Daemon) -> str:
        if daemon.component == "plugin":
            self._host.install_failfast_spec(self._reporter)
        unit = UNITS[daemon.component]
        self._reporter.progress(f"starting {unit}")
        # Only a directory that exists can be hidden from the router.
        Path(SERVICE_STATE, PLUGIN_STATE).mkdir(parents=True, exist_ok=True)
        sockets = [SOCKET_UNIT] if daemon.component == "plugin" else []
        systemd.control("enable" if daemon.restarts else "disable", *sockets, unit)
        if sockets:
            systemd.control("start", *sockets)
        systemd.control("start", "--no-block", unit)
        return unit

    def name(self, component: Component) -> str:
        return UNITS[component]

    def _check_starting(self, daemon_id: str, name: str, waited_s: float) -> None:
        properties = systemd.read_properties(name, "ActiveState", "NRestarts")
        is_dead = properties.get("ActiveState") == "failed" or int(properties.get("NRestarts") or 0) > 0
        if is_dead or waited_s > self.limit_s:
            try:
                lines = systemd.read_journal(name, count=_LOG_LINES)
            except HostError:
                lines = []
            hint = f"It was stopped. See 'journalctl --unit={name}'."
            raise _explain_failure(HostError, name, None if is_dead else "in time", lines, hint)


def choose_supervisors(
    client: Docker, host: Host, settings: Settings, reporter: Reporter
) -> dict[Component, Supervisor]:
    """Choose for each daemon whether it runs as a container or as a service.

    The proxy is always a container, because it needs Docker.
    """
    containers = Containers(client, host, settings, reporter)
    primary = Services(client, host, settings, reporter) if services.are_installed() else containers
    return {"router": primary, "proxy": containers, "plugin": primary}


def save_password(password: bytes | None) -> None:
    """Write the service's password file, which only root can read; remove it if there is no password."""
    path = Path(SERVICE_PASSWORD)
    path.unlink(missing_ok=True)
    if password is not None:
        path.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
        path.touch(mode=0o600)
        path.write_bytes(password + b"\n")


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
        return lambda: host.is_plugin_listening() and networks.find_our_network(client, network) is not None
    return host.is_plugin_listening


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
