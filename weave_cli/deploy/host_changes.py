"""Compares what the running daemons took from the host with the host as it is now. Changes nothing.

A relaunch recreates each daemon that differs. Options are compared in host_state.py. A new machine ID does
not count, because the host keeps its peer name. Nor does a switch between Docker's socket and TCP: the proxy
listens on the addresses of its launch until `weave relaunch -H`.
"""

from __future__ import annotations

import re
import socket
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import NamedTuple

from weave_cli.base.constants import DOCKER_DIRECTORY
from weave_cli.base.host_files import HOST_FILES, on_host, real_host_path
from weave_cli.base.settings import Settings
from weave_cli.daemon.plugin_options import CONTAINERS_MOUNT, CONTAINERS_OPTION
from weave_cli.deploy.config import flags
from weave_cli.deploy.config.host_config import HostConfig
from weave_cli.deploy.config.launch_options import Component
from weave_cli.deploy.specs import find_option
from weave_cli.deploy.systemd import services
from weave_cli.deploy.systemd.service_units import DROP_IN, SOCKET_UNIT
from weave_cli.engine import lookup
from weave_cli.engine.api_types import ContainerDetails
from weave_cli.engine.connection.client import Docker
from weave_cli.engine.container_values import OurContainer
from weave_cli.host.system import systemd
from weave_cli.host.system.avahi import list_avahi_mounts
from weave_cli.host.system.identity import MACHINE_ID_PATHS


class HostChange(NamedTuple):
    """A difference that ends when the daemon is created again."""

    component: Component
    #: Continues a sentence whose subject is the daemon.
    difference: str

    def __str__(self) -> str:
        return f"the {self.component} {self.difference}"


def list_host_changes(
    client: Docker, settings: Settings, config: HostConfig, daemons: Mapping[Component, OurContainer]
) -> list[HostChange]:
    """Return the differences of these running daemons."""
    return [
        HostChange(component, difference)
        for component, daemon in daemons.items()
        for difference in _compare(client, settings, config, component, daemon)
    ]


def _compare(
    client: Docker, settings: Settings, config: HostConfig, component: Component, daemon: OurContainer
) -> Iterator[str]:
    if component == "router" and not config.get("router", flags.NICKNAME):
        hostname = socket.gethostname()
        if (nickname := find_option(daemon.command, "--nickname", hostname)) != hostname:
            yield f"has the nickname {nickname}, but this host is now named {hostname}"
    if daemon.is_service:
        yield from _compare_service(client, settings, component, daemon)
    elif details := lookup.inspect_container(client, daemon.id):
        sources = _read_sources(details)
        if component == "router":
            yield from _compare_router_mounts(sources)
        else:
            yield from _compare_socket(_find_mounted_socket(details, sources), settings)
        if component == "plugin":
            yield from _compare_plugin_mounts(client, sources)


def _compare_service(
    client: Docker, settings: Settings, component: Component, service: OurContainer
) -> Iterator[str]:
    units = services.read_units()
    # The unit of either daemon comes with the drop-in, and a restart of the plugin interrupts no traffic.
    writer = "plugin" if SOCKET_UNIT in units else "router"
    if component == writer and DROP_IN not in units:
        yield f"lacks {systemd.UNITS / DROP_IN}"
    if component == "plugin":
        if SOCKET_UNIT not in units:
            yield f"lacks {systemd.UNITS / SOCKET_UNIT}"
        if match := re.search(r'DOCKER_HOST=unix://([^"\n]+)', units.get(service.id, "")):
            yield from _compare_socket(match[1], settings)
        yield from _compare_hosts_files(client, find_option(service.command, CONTAINERS_OPTION))


def _compare_router_mounts(sources: Mapping[str, str]) -> Iterator[str]:
    for path in list_avahi_mounts():
        if f"{HOST_FILES}{path}" not in sources:
            yield "was launched before Avahi, and cannot look up peers with names in .local"
    for path in (f"/{name}" for name in MACHINE_ID_PATHS):
        # At each start of the container, Docker would create a directory in its place. A relaunch drops the
        # mount, but the user has to remove that directory.
        if f"{HOST_FILES}{path}" in sources and not _resolve(path).is_file():
            yield f"mounts {path}, which is no longer a file"


def _compare_plugin_mounts(client: Docker, sources: Mapping[str, str]) -> Iterator[str]:
    root = client.facts.root_directory
    for target, source in sources.items():
        is_ours = target == f"{HOST_FILES}{source}" and source.endswith("/containers")
        if is_ours and root and source != f"{root}/containers":
            yield f"reads {source}, but Docker's data-root is now {root}"
            return
    yield from _compare_hosts_files(client, sources.get(CONTAINERS_MOUNT, ""))


def _compare_hosts_files(client: Docker, directory: str) -> Iterator[str]:
    if directory != client.facts.directory_to_correct:
        yield "was launched for another version or data-root of Docker"


def _compare_socket(path: str, settings: Settings) -> Iterator[str]:
    """An engine may have several sockets, so the one of the launch stays for as long as it exists."""
    if path and not _resolve(path).is_socket() and _resolve(settings.docker_socket).is_socket():
        yield f"uses {path}, but Docker's socket is now {settings.docker_socket}"


def _resolve(path: str) -> Path:
    """Follow links on the host. A helper container would follow an absolute one into its own files."""
    return on_host(real_host_path(path))


def _read_sources(details: ContainerDetails) -> dict[str, str]:
    """Map the paths in a container to those on the host, as they were given at its creation."""
    host_config = details.get("HostConfig", {})
    binds = (bind.split(":") for bind in host_config.get("Binds") or ())
    sources = {parts[1]: parts[0] for parts in binds if len(parts) > 1}
    return sources | {mount["Target"]: mount.get("Source", "") for mount in host_config.get("Mounts") or ()}


def _find_mounted_socket(details: ContainerDetails, sources: Mapping[str, str]) -> str:
    prefix = f"DOCKER_HOST=unix://{DOCKER_DIRECTORY}/"
    for variable in details["Config"].get("Env") or ():
        if variable.startswith(prefix) and DOCKER_DIRECTORY in sources:
            return f"{sources[DOCKER_DIRECTORY].rstrip('/')}/{variable.removeprefix(prefix)}"
    return ""
