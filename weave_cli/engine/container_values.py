"""Containers as values, parsed from Docker's responses. No I/O."""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from datetime import datetime
from pathlib import PurePosixPath
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from weave_cli.base.constants import (
    COMPONENT_LABEL,
    CONTENT_LABEL,
    DISCOVERY_DIRECTORY,
    DISCOVERY_MOUNT,
    LABEL,
    WAIT_MOUNTS,
    WAIT_PROGRAM,
)
from weave_cli.base.error_codes import Code, ExitStatus
from weave_cli.base.errors import DockerError

if TYPE_CHECKING:
    from weave_cli.engine.api_types import (
        AnyContainer,
        ContainerConfig,
        ContainerDetails,
        ContainerRow,
        ContainerState,
        EndpointSettings,
        NetworkRow,
    )

SHORT_ID_LENGTH: Final = 12
CONTAINER_ID: Final = re.compile(r"[0-9a-f]{64}")

STOPPED_STATUSES: Final = ("created", "exited", "dead")
#: Value of COMPONENT_LABEL for the container that `weave stop` leaves: see deploy/helper/resume_container.py.
RESUMER: Final = "resumer"

_WRAPPERS: Final = tuple(f"{directory}/{WAIT_PROGRAM}" for directory in WAIT_MOUNTS)

#: Go's zero time, Docker's `FinishedAt` of a container that never exited.
_ZERO_TIME: Final = "0001-01-01"

#: Endpoint option (`docker network connect --driver-opt`) for `--mac-address`. Docker 25 and later accept no
#: MAC address when connecting an existing container, but pass options on to the driver.
MAC_OPTION: Final = "com.docker.network.endpoint.macaddress"
#: Endpoint option for the interface name in the container (`interface_name` in Compose). Docker 28 and later.
INTERFACE_NAME_OPTION: Final = "com.docker.network.endpoint.ifname"


@dataclass(frozen=True, slots=True, kw_only=True)
class OurContainer:
    """A container with one of weave's names, whether or not weave created it."""

    id: str
    name: str
    status: str
    """As in Docker: created, running, paused, restarting, removing, exited, dead."""
    image: str
    """As specified at creation."""
    version: str | None
    """The version of weave that created it; None if weave did not create it."""
    command: tuple[str, ...]
    restart_count: int
    image_id: str = ""
    """ID of the image it was created from, even if the tag now points to another image."""
    content: str = ""
    """Digest of the installation that its image was built from."""
    restart_policy: Mapping[str, Any] = field(default_factory=dict, compare=False)
    labels: Mapping[str, str] = field(default_factory=dict, repr=False, compare=False)
    started_at: str = field(default="", repr=False, compare=False)
    """The container's last start, as in RFC 3339; empty for a service."""

    @property
    def is_ours(self) -> bool:
        return self.version is not None

    @property
    def is_running(self) -> bool:
        return self.status == "running"

    @property
    def is_service(self) -> bool:
        """Whether it represents a systemd service; see deploy/systemd/services.py."""
        return self.id.endswith(".service")


class NetworkEndpoint(NamedTuple):
    """A container's endpoint on a Docker network; `address` is empty while the container is stopped."""

    id: str
    network_id: str
    address: str
    aliases: tuple[str, ...]
    address6: str = ""
    is_fixed: bool = False
    """`address` was set with `--ip`."""
    is_fixed6: bool = False
    """`address6` was set with `--ip6`."""
    network_name: str = ""
    dns_names: tuple[str, ...] = ()
    """All names that Docker resolves to it; empty before Docker 25."""
    links: tuple[str, ...] = ()
    """From `--link`, as CONTAINER or CONTAINER:ALIAS."""
    mac: str = ""


@dataclass(frozen=True, slots=True, kw_only=True)
class RunningContainer:
    """A running container. `pid` is the host PID of its init process."""

    id: str
    name: str
    pid: int
    network_mode: str
    hostname: str
    domainname: str
    hosts_path: str
    """The host's path of its /etc/hosts; empty if it has none."""
    is_proxied: bool = False
    """Created through the Docker API proxy."""
    has_exited_before: bool = False
    """It was stopped or crashed, and started again."""
    links: tuple[str, ...] = ()
    """The container's names for other containers, from `docker run --link CONTAINER:NAME`."""
    endpoints: tuple[NetworkEndpoint, ...] = ()
    service: str = ""
    """The swarm service it belongs to; empty if there is none."""
    compose_service: str = ""
    is_compose_hook: bool = False
    """It runs a `pre_start` hook. It has the aliases of its service, but is not a replica."""
    health: str = ""
    """The container's health: starting, healthy, unhealthy or paused; empty without a health check."""
    is_health_presumed: bool = False
    """It was healthy before a pause, and has not been checked since. Docker calls it unhealthy."""
    stop_signal: str = ""
    """The name or number of the signal that `docker stop` sends; empty for the default."""
    stop_timeout_s: int | None = None
    image: str = ""
    created: str = ""
    """The time of its creation, as in RFC 3339."""
    exposed_ports: tuple[str, ...] = ()
    discovery_mounts: tuple[str, ...] = ()
    """The networks whose discovery sockets it mounts; an empty name stands for all."""
    labels: Mapping[str, str] = field(default_factory=dict, repr=False, compare=False)

    @property
    def fqdn(self) -> str | None:
        """The container's hostname for weaveDNS; None without a domain."""
        fqdn = f"{self.hostname}.{self.domainname}".rstrip(".")
        return fqdn if fqdn.partition(".")[2] else None

    @property
    def has_own_network(self) -> bool:
        return not uses_other_namespace(self.network_mode)

    @property
    def is_on_host(self) -> bool:
        return self.network_mode == "host"


def uses_other_namespace(network_mode: str) -> bool:
    """Whether a container shares the network namespace of the host or of another container."""
    return network_mode == "host" or network_mode.startswith("container:")


def is_wrapper(path: str) -> bool:
    """Whether this is the entrypoint wrapper, which the proxy runs before a container's program."""
    return path in _WRAPPERS


def is_wrapped(entrypoint: Sequence[str] | None) -> bool:
    """Whether a container with this entrypoint was created through the proxy."""
    return bool(entrypoint and is_wrapper(entrypoint[0]))


class NotRunningError(DockerError):
    """The container exists but is stopped."""

    exit_status = ExitStatus.NOT_RUNNING
    code = Code.CONTAINER_NOT_RUNNING


def read_our_container(details: ContainerDetails | None) -> OurContainer | None:
    """Parse a daemon's container; None if it is missing or is the resumer, which stands in for it."""
    if details is None:
        return None
    config = details["Config"]
    labels = config.get("Labels") or {}
    if labels.get(COMPONENT_LABEL) == RESUMER:
        return None
    return OurContainer(
        id=details["Id"],
        name=details["Name"].removeprefix("/"),
        status=details["State"]["Status"],
        image=config.get("Image") or details["Image"],
        version=labels.get(LABEL),
        command=tuple(config.get("Entrypoint") or ()) + tuple(config.get("Cmd") or ()),
        restart_count=int(details.get("RestartCount") or 0),
        image_id=str(details.get("Image") or ""),
        content=labels.get(CONTENT_LABEL, ""),
        restart_policy=details.get("HostConfig", {}).get("RestartPolicy", {}),
        labels=labels,
        started_at=details["State"].get("StartedAt") or "",
    )


def read_running(details: ContainerDetails | None) -> RunningContainer | None:
    if details is None or not details["State"].get("Pid"):
        return None
    config = details["Config"]
    labels = config.get("Labels") or {}
    return RunningContainer(
        id=details["Id"],
        name=details["Name"].removeprefix("/"),
        pid=int(details["State"]["Pid"]),
        network_mode=details["HostConfig"].get("NetworkMode") or "default",
        hostname=config.get("Hostname") or "",
        domainname=config.get("Domainname") or "",
        hosts_path=details.get("HostsPath") or "",
        is_proxied=is_wrapped(config.get("Entrypoint")),
        has_exited_before=not details["State"].get("FinishedAt", "").startswith(_ZERO_TIME),
        links=tuple(link.rpartition("/")[2] for link in details["HostConfig"].get("Links") or ()),
        endpoints=read_endpoints(details),
        service=labels.get("com.docker.swarm.service.name") or "",
        compose_service=labels.get("com.docker.compose.service") or "",
        is_compose_hook=_is_compose_hook(details),
        health=_read_health(details["State"]),
        is_health_presumed=_is_health_presumed(details["State"]),
        stop_signal=config.get("StopSignal") or "",
        stop_timeout_s=config.get("StopTimeout"),
        image=config.get("Image") or "",
        created=details.get("Created") or "",
        exposed_ports=_read_exposed_ports(details),
        discovery_mounts=read_discovery_mounts(details),
        labels=labels,
    )


def _read_exposed_ports(details: ContainerDetails) -> tuple[str, ...]:
    """Docker before 29 keeps a port as the client wrote it, and Compose 2 omits the default protocol."""
    ports = [
        *(details["Config"].get("ExposedPorts") or ()),
        *(details["HostConfig"].get("PortBindings") or ()),
    ]
    return tuple(dict.fromkeys(port.lower() if "/" in port else f"{port}/tcp" for port in ports))


def _is_compose_hook(details: ContainerDetails) -> bool:
    labels = details["Config"].get("Labels") or {}
    project, service = (labels.get(f"com.docker.compose.{key}") for key in ("project", "service"))
    if not project or not service or "com.docker.compose.oneoff" in labels:
        return False
    return "com.docker.compose.hook" in labels or _resembles_unlabelled_hook(details, service)


def _resembles_unlabelled_hook(details: ContainerDetails, service: str) -> bool:
    """Whether a container has the settings that Compose 5.3 to 5.5.0 give to every hook.

    Their hooks have only the labels that any container inherits from an image that Compose has built.
    A full match counts as a hook, because a hook without its project could migrate another one's database.
    """
    host_config = details["HostConfig"]
    # Compose omits this list. The docker command always sends it, even if it is empty.
    if host_config.get("Devices") is not None or not host_config.get("AutoRemove"):
        return False
    sources = host_config.get("VolumesFrom") or []
    if len(sources) != 1 or not CONTAINER_ID.fullmatch(sources[0]):
        return False
    # The first alias is PROJECT-SERVICE-0 or the `container_name`, and the second is the service.
    # If they are equal, API 1.44 lists only one of them, but adds the container's short ID.
    return any(
        len(endpoint.aliases) > 1 and service in endpoint.aliases[:2] for endpoint in read_endpoints(details)
    )


def _read_health(state: ContainerState) -> str:
    """Docker calls a paused container unhealthy if it has a health check."""
    if state.get("Paused"):
        return "paused"
    if _is_health_presumed(state):
        return "healthy"
    status = state.get("Health", {}).get("Status")
    return str(status) if status in ("starting", "healthy", "unhealthy") else ""


def _is_health_presumed(state: ContainerState) -> bool:
    """Whether Docker calls a container unhealthy although its last check passed, as it does after a pause."""
    health = state.get("Health")
    log = health.get("Log") if health and health["Status"] == "unhealthy" else None
    if state.get("Paused") or not log:
        return False
    last = log[-1]
    if last["ExitCode"] != 0:
        return False
    # The log also has the checks from before a restart.
    return datetime.fromisoformat(last["Start"]) >= datetime.fromisoformat(state["StartedAt"])


def list_config_words(config: ContainerConfig) -> list[str]:
    """The arguments of a container's command, and its variables."""
    return [*(config.get("Entrypoint") or ()), *(config.get("Cmd") or ()), *(config.get("Env") or ())]


def has_restart_policy(details: ContainerDetails) -> bool:
    return (details.get("HostConfig", {}).get("RestartPolicy", {}).get("Name") or "no") != "no"


def read_networks(details: AnyContainer) -> Mapping[str, EndpointSettings]:
    """A container's networks by name, from `docker inspect` or a row of `docker ps`.

    After `--net=SHORT_ID --ip=...`, Docker lists the endpoint under that ID too. This copy is left out.
    """
    entries = details.get("NetworkSettings", {}).get("Networks") or {}
    ids = {key: entry.get("NetworkID") or "" for key, entry in entries.items()}
    named = {network_id for key, network_id in ids.items() if not network_id.startswith(key)}
    copies = {key for key, network_id in ids.items() if network_id.startswith(key) and network_id in named}
    return {key: entry for key, entry in entries.items() if key not in copies}


def read_row_name(row: ContainerRow) -> str:
    """Return a container's own name from its row in Docker's list.

    A linked container also has names of the form `/PARENT/ALIAS`.
    """
    return next((name[1:] for name in row.get("Names") or () if name.count("/") == 1), "")


def read_labels(row: ContainerRow | NetworkRow) -> Mapping[str, str]:
    return row["Labels"] or {}


def mounts_from(row: AnyContainer, directory: str) -> bool:
    sources = (PurePosixPath(mount.get("Source") or "") for mount in row.get("Mounts") or ())
    return any(source.is_relative_to(directory) for source in sources)


def read_discovery_mounts(row: AnyContainer) -> tuple[str, ...]:
    """See RunningContainer.discovery_mounts. The router's own mount does not count."""
    return tuple(
        "".join(source.relative_to(DISCOVERY_DIRECTORY).parts[:1])
        for mount in row.get("Mounts") or ()
        if (source := PurePosixPath(mount.get("Source") or "")).is_relative_to(DISCOVERY_DIRECTORY)
        if mount.get("Destination") != DISCOVERY_MOUNT
    )


def read_endpoints(details: AnyContainer) -> tuple[NetworkEndpoint, ...]:
    return tuple(
        NetworkEndpoint(
            id=entry.get("EndpointID") or "",
            network_id=entry.get("NetworkID") or "",
            address=entry.get("IPAddress") or "",
            aliases=tuple(entry.get("Aliases") or ()),
            address6=entry.get("GlobalIPv6Address") or "",
            is_fixed=bool((entry.get("IPAMConfig") or {}).get("IPv4Address")),
            is_fixed6=bool((entry.get("IPAMConfig") or {}).get("IPv6Address")),
            network_name=name,
            dns_names=tuple(entry.get("DNSNames") or ()),
            links=tuple(entry.get("Links") or ()),
            mac=entry.get("MacAddress") or "",
        )
        for name, entry in read_networks(details).items()
    )


def require_running(details: ContainerDetails | None, name: str) -> RunningContainer:
    """Parse a running container. Raises NotRunningError if it is stopped, DockerError if it is missing."""
    if details is None:
        raise no_such_container(name)
    container = read_running(details)
    if details["State"].get("Restarting"):
        raise NotRunningError(f"{name} container is restarting.", hint=f"See 'docker logs {name}'.")
    if container is None:
        raise NotRunningError(
            f"{name} container is not running.", hint=f"Start it with 'docker start {name}'."
        )
    return container


def no_such_container(name: str) -> DockerError:
    return DockerError(
        f"Error: No such container: {name}", hint="'docker ps -a' lists them.", code=Code.CONTAINER_UNKNOWN
    )
