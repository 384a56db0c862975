"""Steps that launches of containers and of services share: checks, image, start, and waiting."""

from __future__ import annotations

import re
import socket
import time
from collections.abc import Callable, Sequence
from contextlib import AbstractContextManager
from dataclasses import dataclass, replace
from itertools import groupby
from typing import Final

from weave_cli.api.sync import RouterClient
from weave_cli.containers import lookup, networks, own_containers
from weave_cli.containers.client import Docker
from weave_cli.containers.facts import OurContainer
from weave_cli.containers.managed_plugin import find_managed
from weave_cli.containers.resumer import remove_resumers
from weave_cli.containers.specs import (
    ContainerSpec,
    HostFacts,
    PluginOptions,
    RouterOptions,
    find_mesh_network_name,
    make_router_spec,
)
from weave_cli.contracts.control_socket import TcpChanges
from weave_cli.contracts.host_files import on_host
from weave_cli.error_codes import Code, NoticeCode
from weave_cli.errors import DockerProblem, UsageProblem
from weave_cli.host.interfaces import find_dns_address
from weave_cli.images.builder import build_image, find_image, restore_image
from weave_cli.interrupts import unbroken, undone_by
from weave_cli.names import (
    GLOBAL_DRIVER,
    MESH_DRIVER,
    PLUGIN_CONTAINER,
    PROXY_CONTAINER,
    SWARM_DRIVER,
    image_name,
)
from weave_cli.operations import preflight
from weave_cli.operations.peer_check import check_peers
from weave_cli.operations.plugin_sockets import is_plugin_listening
from weave_cli.operations.reporter import Reporter
from weave_cli.settings import Settings, is_older


def check_router(
    client: Docker, settings: Settings, options: RouterOptions, password: bytes | None, reporter: Reporter
) -> ContainerSpec:
    """Check options and host, and return the router's container spec."""
    check_peers(options.peers, settings)
    settings = _admit_older_clients(client, settings, reporter)
    preflight.check_subnet(options.ipalloc_range, options.ipalloc_default_subnet)
    preflight.check_tun()
    preflight.check_first_ring(options.ipalloc_range, options.ipalloc_init)
    preflight.check_range(options.ipalloc_range, reporter)
    for variable in settings.ignored:
        reporter.notice(f"WARNING: {variable} is set, but has no effect.", NoticeCode.IGNORED)
    if options.trusted_subnets and password is None:
        reporter.notice("WARNING: --trusted-subnets has no effect without a password.", NoticeCode.IGNORED)
    host = read_host_facts(settings)
    dns_address = (options.dns_address or host.docker_bridge_address) if options.wants_dns else None
    if options.wants_dns and dns_address is None:
        raise UsageProblem(
            f"the bridge {settings.docker_bridge} has no address for weaveDNS to listen on",
            hint="Name Docker's bridge in DOCKER_BRIDGE, or launch with --no-dns.",
            code=Code.BRIDGE_MISSING,
        )
    preflight.check_host(options.host)
    preflight.check_ports(
        settings.port if options.port is None else options.port,
        settings.http_address,
        dns_address,
        options.host,
    )
    return make_router_spec(options, settings, host, image=image_name(), password=password)


#: The first version that uses the router's unix socket.
_FIRST_WITH_SOCKET: Final = "0.2"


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


def check_network(client: Docker, options: PluginOptions) -> None:
    """Refuse a network name that another driver uses: the plugin would wait for it forever."""
    name = find_mesh_network_name(options.arguments)
    facts = networks.inspect_network(client, name) if name else None
    if facts is not None and facts["Name"] == name and facts["Driver"] not in (MESH_DRIVER, GLOBAL_DRIVER):
        raise own_containers.NameTaken(
            f"cannot launch the plugin: there is a network named {name} already (driver {facts['Driver']})",
            hint=f"Remove it: docker network rm {name}. Or choose another name with --mesh-network-name.",
        )


def make_plugin_check(client: Docker, command: Sequence[str], http_address: str) -> Callable[[], bool]:
    """Tells whether the plugin listens, and has made its network if the router gives it addresses."""
    network, api = find_mesh_network_name(command), RouterClient(http_address)
    wants_network = bool(network) and api.is_ready() and api.has_allocator()
    return lambda: (
        is_plugin_listening()
        and (not wants_network or networks.find_our_network(client, network) is not None)
    )


#: Files that differ between cloned machines.
_IDENTITY_FILES: Final = (
    "/etc/machine-id",
    "/var/lib/dbus/machine-id",
    "/sys/class/dmi/id/product_uuid",
    "/sys/hypervisor/uuid",
)


def read_host_facts(settings: Settings) -> HostFacts:
    return HostFacts(
        hostname=socket.gethostname(),
        docker_bridge_address=find_dns_address(settings.docker_bridge),
        identity_files=tuple(path for path in _IDENTITY_FILES if on_host(path).is_file()),
    )


def ensure_image(client: Docker, reporter: Reporter) -> None:
    """Build the image unless Docker has the one of this installation."""
    if find_image(client) != "current" and not restore_image(client):
        build_image(client, reporter.progress)


def start_container(client: Docker, spec: ContainerSpec, reporter: Reporter) -> str:
    for warning in spec.extra.warnings:
        reporter.notice(warning, NoticeCode.IGNORED)
    reporter.progress(f"starting container {spec.name}")
    with unbroken():
        container_id = own_containers.create_container(client, spec)
        own_containers.start_container(client, container_id, name=spec.name)
    return container_id


def end_container(client: Docker, found: OurContainer) -> None:
    own_containers.stop_container(client, found.id)
    own_containers.remove_container(client, found.id)


def undo_on_failure(
    client: Docker, name: str, undo: Callable[[OurContainer], None]
) -> AbstractContextManager[None]:
    """On errors and interrupts, call `undo` with the container of that name, if it is a new one."""
    before = lookup.find_our_container(client, name)

    def undo_new() -> None:
        made = lookup.find_our_container(client, name)
        if made is not None and (before is None or before.id != made.id):
            undo(made)

    return undone_by(undo_new)


def already_running(name: str, component: str, peers: Sequence[str]) -> own_containers.AlreadyRunning:
    """The error for a second launch; peers: those on its command line."""
    hint = f"You can stop it with 'weave stop-{component}'."
    if peers:
        hint = f"To add peers, run 'weave connect {' '.join(peers)}'.\n{hint}"
    return own_containers.AlreadyRunning(f"{name} is already running", hint=hint)


def check_not_running(client: Docker, name: str, component: str, peers: Sequence[str] = ()) -> None:
    """Refuse if the name is in use, and remove our own stopped container."""
    remove_resumers(client)
    found = lookup.find_our_container(client, name)
    if found is None:
        return
    if not found.is_ours:
        state = "another running container" if found.is_running else "another container"
        raise own_containers.NameTaken(
            f"cannot launch the {component}: there is {state} named {name} (image {found.image})",
            hint=f"Rename or remove it: docker rm -f {name}",
        )
    if found.is_running:
        raise already_running(name, component, peers)
    if found.status == "restarting":
        raise own_containers.Restarting(
            f"{name} keeps restarting",
            hint=f"See 'docker logs {name}'; you can stop it with 'weave stop-{component}'.",
        )
    own_containers.remove_container(client, found.id)


_POLL_S: Final = 0.1
_LOOK_EVERY: Final = 5  # polls; asking Docker costs more than asking the router
_LIMIT_S: Final = 120.0
_LOG_LINES: Final = 10


def wait_until(
    is_ready: Callable[[], bool],
    client: Docker,
    container_id: str,
    name: str,
    reporter: Reporter,
    *,
    limit_s: float = _LIMIT_S,
) -> None:
    """Wait until `is_ready`; raises DockerProblem with the last log lines if the container dies.

    A single restart counts as a failure, because Docker restarts it forever. The caller removes it.
    """
    reporter.progress(f"waiting for {name}")
    started = time.monotonic()
    rounds = 0
    while not is_ready():
        if rounds % _LOOK_EVERY == 0:
            _check_alive(client, container_id, name)
        if time.monotonic() - started > limit_s:
            words = _last_log_lines(client, container_id)
            raise DockerProblem(
                f"{name} was not ready after {limit_s:.0f} s; last log lines:\n{words}",
                hint="It was removed. Try again with --log-level=debug.",
                code=Code.START_FAILED,
            )
        time.sleep(_POLL_S)
        rounds += 1


def _check_alive(client: Docker, container_id: str, name: str) -> None:
    found = lookup.find_our_container(client, container_id)
    if found is None:
        raise DockerProblem(
            f"{name} was removed while starting",
            hint="Another program removed it; try again.",
            code=Code.START_FAILED,
        )
    if not found.is_running or found.restart_count > 0:
        lines = lookup.read_last_log_lines(client, container_id, count=_LOG_LINES)
        if refusal := find_refusal(lines):
            raise DockerProblem(f"{name} cannot start: {refusal[0]}", hint=refusal[1], code=Code.START_FAILED)
        raise DockerProblem(
            f"{name} died while starting; last log lines:\n{indent(lines)}",
            hint="It was removed, so that Docker does not restart it forever.",
            code=Code.START_FAILED,
        )


def _last_log_lines(client: Docker, container_id: str) -> str:
    return indent(lookup.read_last_log_lines(client, container_id, count=_LOG_LINES))


def indent(lines: Sequence[str]) -> str:
    return "\n".join(f"  {line}" for line in lines) or "  (nothing)"


#: A daemon's log line about an error; see weave_cli/logs.py.
_ERROR_LINE: Final = re.compile(r"ERRO: \S+ \S+ (.*)")


def find_refusal(lines: Sequence[str]) -> tuple[str, str] | None:
    """Reason and advice of a daemon that refused to start, from the end of its log; None after a crash.

    They are two errors in a row. systemd may have started the daemon again since, and logs there, too.
    """
    if any(line.startswith("Traceback") for line in lines):
        return None
    found = [_ERROR_LINE.fullmatch(line) for line in lines]
    runs = [[*run] for is_error, run in groupby(found, key=bool) if is_error]
    pairs = [(run[0][1], run[1][1]) for run in runs if len(run) == 2 and run[0] and run[1]]
    return pairs[-1] if pairs else None


@dataclass(frozen=True, slots=True, kw_only=True)
class Launched:
    """IDs of the running containers, or names of services; None for what was not wanted."""

    router: str
    plugin: str | None
    proxy: str | None = None
