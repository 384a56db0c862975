"""Starts daemons and waits until they are ready: in containers of Docker, or as services of systemd."""

from __future__ import annotations

import socket
import time
from abc import ABC, abstractmethod
from collections.abc import Callable, Sequence
from contextlib import ExitStack
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Final

from weave_cli.attach.bridge import tear_down
from weave_cli.attach.router_restore import registering_addresses
from weave_cli.base.error_codes import Code, NoticeCode
from weave_cli.base.errors import DockerError, HostError, WeaveError
from weave_cli.base.escaping import quote_word
from weave_cli.base.host_files import on_host, real_host_path
from weave_cli.base.interrupts import uninterruptible
from weave_cli.base.names import BRIDGE, DOCKER_BRIDGE, PLUGIN_STATE, WAIT_VOLUME
from weave_cli.base.reporter import Reporter
from weave_cli.base.settings import Settings
from weave_cli.cli.launch.stop import end_plugin
from weave_cli.daemon.exit_record import find_exit_record
from weave_cli.deploy import own_containers, services
from weave_cli.deploy.image.builder import build_image, find_image, restore_image
from weave_cli.deploy.launch_options import Component, Daemon, container_name
from weave_cli.deploy.plugin_fallback import install_failfast_spec
from weave_cli.deploy.plugin_sockets import is_plugin_listening, remove_dead_sockets
from weave_cli.deploy.proxy_beacon import find_proxy
from weave_cli.deploy.resumer import remove_resumers
from weave_cli.deploy.service_units import SERVICE_PASSWORD, SERVICE_STATE, SOCKET_UNIT, UNITS, make_units
from weave_cli.deploy.specs import (
    ContainerSpec,
    find_mesh_network_name,
    find_option,
    make_plugin_spec,
    make_proxy_spec,
    make_router_spec,
)
from weave_cli.engine import lookup, networks
from weave_cli.engine.client import Docker
from weave_cli.engine.facts import OurContainer
from weave_cli.host.devices.bridge import read_bridge
from weave_cli.host.netlink.interfaces import find_dns_address
from weave_cli.host.system import systemd
from weave_cli.host.system.run_directory import prepare_run_directory
from weave_cli.router_api.sync import RouterClient

_POLL_S: Final = 0.1
_LOOK_EVERY: Final = 5  # polls; asking the supervisor costs more than asking the daemon
_LOG_LINES: Final = 10
#: Files that differ between cloned machines.
_IDENTITY_FILES: Final = (
    "/etc/machine-id",
    "/var/lib/dbus/machine-id",
    "/sys/class/dmi/id/product_uuid",
    "/sys/hypervisor/uuid",
)
#: Written by a running router; with it, the next start of the service resumes with the last peers.
SENTINEL: Final = Path(SERVICE_STATE, "restart.sentinel")


class Supervisor(ABC):
    """A daemon's ID is that of its container, or the name of its unit."""

    def __init__(self, client: Docker, settings: Settings, reporter: Reporter) -> None:
        self._client = client
        self._settings = settings
        self._reporter = reporter

    @abstractmethod
    def find_running(self, component: Component) -> OurContainer | None:
        """None if a new one can start; raises WeaveError if something else is in its way."""

    @abstractmethod
    def prepare(self, daemons: Sequence[Daemon]) -> None:
        """Do what can be done before any of them starts."""

    @abstractmethod
    def make_undo(self, component: Component) -> Callable[[], None]:
        """What takes back a start that is about to happen."""

    @abstractmethod
    def start(self, daemon: Daemon) -> str:
        """Start it without waiting; returns its ID."""

    @abstractmethod
    def _name(self, component: Component) -> str: ...

    @abstractmethod
    def _check_starting(self, daemon_id: str, name: str, waited_s: float) -> None:
        """Raise WeaveError if it died or takes too long. One restart counts, as more would follow."""

    def check_not_running(self, component: Component, peers: Sequence[str] = ()) -> None:
        """peers: those on the command line of a second launch."""
        if (found := self.find_running(component)) is not None:
            hint = f"You can stop it with 'weave stop-{component}'."
            if peers:
                hint = f"To add peers, run 'weave connect {' '.join(map(quote_word, peers))}'.\n{hint}"
            raise own_containers.AlreadyRunning(f"{found.name} is already running", hint=hint)

    def serve(self, daemon: Daemon) -> str:
        """Start it and wait until it is ready; returns its ID."""
        with ExitStack() as stack:
            if daemon.component == "router":
                prepare_run_directory(daemon.http_address)
                api = RouterClient(daemon.http_address)
                stack.enter_context(registering_addresses(self._client, api, self._reporter))
            elif daemon.component == "plugin":
                install_failfast_spec(self._reporter)
            daemon_id = self.start(daemon)
            self.wait(daemon, daemon_id)
        return daemon_id

    def wait(self, daemon: Daemon, daemon_id: str) -> None:
        name, is_ready = self._name(daemon.component), _make_ready_check(self._client, daemon)
        self._reporter.progress(f"waiting for {name}")
        started, polls = time.monotonic(), 0
        while not is_ready():
            if polls % _LOOK_EVERY == 0:
                self._check_starting(daemon_id, name, time.monotonic() - started)
            time.sleep(_POLL_S)
            polls += 1


class Containers(Supervisor):
    limit_s = 120

    def find_running(self, component: Component) -> OurContainer | None:
        """Removes our own stopped container."""
        name = self._name(component)
        found = lookup.find_our_container(self._client, name)
        if found is not None and found.is_ours and found.is_running:
            return found
        remove_resumers(self._client)
        if found is None:
            return None
        if not found.is_ours:
            state = "another running container" if found.is_running else "another container"
            raise own_containers.NameTaken(
                f"cannot launch the {component}: there is {state} named {name} (image {found.image})",
                hint=f"Rename or remove it: docker rm -f {name}",
            )
        if found.status == "restarting":
            raise own_containers.Restarting(
                f"{name} keeps restarting",
                hint=f"See 'docker logs {name}'; you can stop it with 'weave stop-{component}'.",
            )
        own_containers.remove_container(self._client, found.id)
        return None

    def prepare(self, daemons: Sequence[Daemon]) -> None:
        for daemon in daemons:
            for warning in self._make_spec(daemon).extra.warnings:
                self._reporter.notice(warning, NoticeCode.IGNORED)
        if daemons:
            ensure_image(self._client, self._reporter)

    def make_undo(self, component: Component) -> Callable[[], None]:
        """Also removes the daemon's volume and the router's bridge, unless they were there before."""
        client = self._client
        volume = WAIT_VOLUME if component == "proxy" else self._settings.state_volume
        makes_volume = component != "plugin" and not own_containers.has_volume(client, volume)
        # `read_bridge` is slow to import, and a launch that succeeds does without it.
        had_device = any(name == BRIDGE for _, name in socket.if_nameindex())

        def undo() -> None:
            made = lookup.find_our_container(client, self._name(component))
            if made is None or not made.is_ours:
                return
            if component == "plugin":
                end_plugin(client, made)
            else:
                own_containers.end_container(client, made.id)
            if makes_volume and component == "proxy":  # a client may have created a container already
                own_containers.remove_unused_volume(client, volume)
            elif makes_volume:
                own_containers.remove_volume(client, volume)
            if component == "router" and not (had_device and read_bridge()):
                tear_down(self._reporter)

        return undo

    def start(self, daemon: Daemon) -> str:
        if daemon.component == "plugin":
            remove_dead_sockets()
        spec = self._make_spec(daemon)
        self._reporter.progress(f"starting container {spec.name}")
        with uninterruptible():
            container_id = own_containers.create_container(self._client, spec)
            own_containers.start_container(self._client, container_id, name=spec.name)
        return container_id

    def _make_spec(self, daemon: Daemon) -> ContainerSpec:
        if daemon.component == "router":
            files = [path for path in _IDENTITY_FILES if on_host(path).is_file()]
            return make_router_spec(daemon, self._settings, files)
        make = make_plugin_spec if daemon.component == "plugin" else make_proxy_spec
        return make(daemon, self._settings, real_host_path(self._settings.docker_socket))

    def _name(self, component: Component) -> str:
        return container_name(component, self._settings)

    def _check_starting(self, daemon_id: str, name: str, waited_s: float) -> None:
        found = lookup.find_our_container(self._client, daemon_id)
        if found is None:
            hint = "Another program removed it; try again."
            raise DockerError(f"{name} was removed while starting", hint=hint, code=Code.START_FAILED)
        if not found.is_running or found.restart_count > 0:
            late, hint = None, "It was removed, so that Docker does not restart it forever."
        elif waited_s > self.limit_s:
            late, hint = f"after {self.limit_s} s", "It was removed. Try again with --log-level=debug."
        else:
            return
        lines = lookup.read_last_log_lines(self._client, daemon_id, count=_LOG_LINES)
        raise _explain_failure(DockerError, name, late, lines, hint)


class Services(Supervisor):
    """For router and plugin. If a launch fails, the units keep its options."""

    limit_s = 60

    def find_running(self, component: Component) -> OurContainer | None:
        found = services.find_service(container_name(component, self._settings))
        # systemd starts an enabled plugin at Docker's next call.
        return found if found is not None and (found.is_running or component == "plugin") else None

    def prepare(self, daemons: Sequence[Daemon]) -> None:
        for daemon in daemons:
            if daemon.component == "router":
                save_password(daemon.password)
                SENTINEL.unlink(missing_ok=True)
        if daemons:
            self.write_units(daemons)

    def make_units(self, daemons: Sequence[Daemon]) -> dict[str, str]:
        return make_units(map(_follow_bridge, daemons), self._settings.docker_socket, services.list_units())

    def write_units(self, daemons: Sequence[Daemon]) -> None:
        if systemd.write_units(self.make_units(daemons)):
            systemd.control("daemon-reload")

    def make_undo(self, component: Component) -> Callable[[], None]:
        return partial(services.stop, UNITS[component])

    def start(self, daemon: Daemon) -> str:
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

    def _name(self, component: Component) -> str:
        return UNITS[component]

    def _check_starting(self, daemon_id: str, name: str, waited_s: float) -> None:
        facts = systemd.read_properties(name, "ActiveState", "NRestarts")
        is_dead = facts.get("ActiveState") == "failed" or int(facts.get("NRestarts") or 0) > 0
        if is_dead or waited_s > self.limit_s:
            try:
                lines = systemd.read_journal(name, count=_LOG_LINES)
            except HostError:
                lines = []
            hint = f"It was stopped again. See 'journalctl --unit={name}'."
            raise _explain_failure(HostError, name, None if is_dead else "in time", lines, hint)


def ensure_image(client: Docker, reporter: Reporter) -> None:
    """Build the image unless Docker has the one of this installation."""
    if find_image(client) != "current" and not restore_image(client):
        build_image(client, reporter.progress)


def save_password(password: bytes | None) -> None:
    """Write the service's file, which only root can read, or remove it."""
    path = Path(SERVICE_PASSWORD)
    path.unlink(missing_ok=True)
    if password is not None:
        path.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
        path.touch(mode=0o600)
        path.write_bytes(password + b"\n")


def _follow_bridge(daemon: Daemon) -> Daemon:
    """A service starts before Docker's bridge has its address, so a weaveDNS there has to wait for it.

    Routers of earlier releases were not told to, nor are those with --dns-listen-address.
    """
    address = find_option(daemon.arguments, "--dns-listen-address").rpartition(":")[0]
    bridge = find_option(daemon.arguments, "--docker-bridge", DOCKER_BRIDGE)
    if "--dns-follows-bridge" in daemon.arguments or address != find_dns_address(bridge):
        return daemon
    return replace(daemon, arguments=(*daemon.arguments, "--dns-follows-bridge"))


def _make_ready_check(client: Docker, daemon: Daemon) -> Callable[[], bool]:
    api = RouterClient(daemon.http_address)
    if daemon.component == "router":
        return api.is_ready
    if daemon.component == "proxy":
        return lambda: find_proxy() is not None
    # Without a router, the plugin creates its network later. Without address allocation, it creates none.
    network = find_mesh_network_name(daemon.arguments)
    if network and api.is_ready() and api.has_allocator():
        return lambda: is_plugin_listening() and networks.find_our_network(client, network) is not None
    return is_plugin_listening


def _explain_failure(
    kind: type[WeaveError], name: str, late: str | None, lines: Sequence[str], hint: str
) -> WeaveError:
    """late: when it should have been ready; None if it died. lines: the end of its log."""
    if late is None and (record := find_exit_record(lines)):
        return kind(
            f"{name} cannot start: {record.message}", hint=record.hint or hint, code=Code.START_FAILED
        )
    what = "died while starting" if late is None else f"was not ready {late}"
    log = "\n".join(f"  {line}" for line in lines) or "  (nothing)"
    return kind(f"{name} {what}; last log lines:\n{log}", hint=hint, code=Code.START_FAILED)
