"""The fake Docker engine: its state, and the JSON documents that it serves.

Tests reach it in one of three ways:

- `FakeEngine.client`, a stand-in for the SDK client;
- `FakeDocker`, a stand-in for the daemons' asyncio client;
- `docker_api.running_docker`, an HTTP server on a Unix socket.
"""

from __future__ import annotations

import asyncio
import json
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, field
from typing import Any, Concatenate, ParamSpec, TypeVar, cast
from urllib.parse import parse_qs, unquote

from docker.errors import ImageNotFound, NotFound

from weave_cli import __version__
from weave_cli.base.errors import DockerError
from weave_cli.base.names import CONTENT_LABEL, LABEL
from weave_cli.base.settings import read_settings
from weave_cli.deploy.image.recipe import content_id
from weave_cli.engine.async_client import AsyncDockerClient
from weave_cli.engine.client import Docker
from weave_cli.engine.events import Event

P = ParamSpec("P")
T = TypeVar("T")


@dataclass
class FakeContainer:
    id: str
    name: str
    image: str = "busybox"
    entrypoint: tuple[str, ...] = ()
    command: list[str] = field(default_factory=list)
    labels: dict[str, str] = field(default_factory=dict)
    host_config: dict[str, Any] = field(default_factory=dict)
    status: str = "created"
    is_being_started: bool = False
    """It has endpoints, but is not running yet."""
    pid: int = 0
    restart_count: int = 0
    error: str = ""
    """Why its last start failed."""
    log: str = ""
    environment: dict[str, str] = field(default_factory=dict)
    files: dict[str, tuple[int, bytes]] = field(default_factory=dict)
    """Files copied into it: mode and content by path."""
    hostname: str = ""
    domainname: str = ""
    created_at: float = 0.0
    finished_at: str = "0001-01-01T00:00:00Z"
    hosts_path: str = ""
    stop_timeout_s: int | None = None
    addresses: dict[str, str] = field(default_factory=dict)
    """Its address by network ID; shown only while it has endpoints."""
    configured: dict[str, str] = field(default_factory=dict)
    """Addresses from `docker run --ip`, by network ID."""
    aliases: tuple[str, ...] = ()
    dns_names: tuple[str, ...] = ()
    links: tuple[str, ...] = ()
    health: str = ""
    is_paused: bool = False

    @property
    def is_running(self) -> bool:
        return self.status == "running"

    @is_running.setter
    def is_running(self, is_running: bool) -> None:
        self.status = "running" if is_running else "exited"

    def to_row(self) -> dict[str, Any]:
        """Its row in `docker ps`."""
        return {
            "Id": self.id,
            "Names": [f"/{self.name}"],
            "Command": " ".join((*self.entrypoint, *self.command)),
            "State": self.status,
            "Created": self.created_at,
            "HostConfig": self.host_config,
            "NetworkSettings": self._network_settings(),
        }

    def to_details(self) -> dict[str, Any]:
        """Its output of `docker inspect`."""
        return {
            "Id": self.id,
            "Name": f"/{self.name}",
            "Image": "sha256:0",
            "RestartCount": self.restart_count,
            "HostsPath": self.hosts_path,
            "State": {
                "Status": self.status,
                "Running": self.is_running,
                "Restarting": self.status == "restarting",
                "Pid": 0 if self.status == "exited" else self.pid,
                "Paused": self.is_paused,
                **({"Health": {"Status": self.health}} if self.health else {}),
                "Error": self.error,
                "FinishedAt": self.finished_at,
            },
            "Config": {
                "Hostname": self.hostname,
                "Domainname": self.domainname,
                "Image": self.image,
                "Labels": self.labels,
                "Cmd": self.command,
                "Entrypoint": list(self.entrypoint) or None,
            },
            "HostConfig": {"NetworkMode": "default", "Links": None, **self.host_config},
            "NetworkSettings": self._network_settings(),
        }

    def _network_settings(self) -> dict[str, Any]:
        has_endpoints = self.is_running or self.is_being_started
        fixed = {network: {"IPv4Address": address} for network, address in self.configured.items()}
        return {
            "Networks": {
                f"name-of-{network}": {
                    "NetworkID": network,
                    "EndpointID": f"{network}-{self.name}" if has_endpoints else "",
                    "IPAddress": address if has_endpoints else "",
                    "IPPrefixLen": 12,
                    "Aliases": list(self.aliases) or None,
                    "DNSNames": list(self.dns_names) or None,
                    "Links": list(self.links) or None,
                    "IPAMConfig": fixed.get(network),
                }
                for network, address in self.addresses.items()
            }
        }


@dataclass
class FakeNetwork:
    """A view of one of `FakeEngine.network_rows`. `attached` maps endpoint keys to container names."""

    id: str
    name: str
    driver: str
    attached: dict[str, str]


@dataclass
class FakePlugin:
    """A managed plugin: its config.json, and the paths in its root file system."""

    id: str
    config: dict[str, Any]
    files: tuple[str, ...] = ()
    is_enabled: bool = False


@dataclass
class FakeImage:
    id: str
    name: str = ""
    labels: dict[str, str] = field(default_factory=lambda: {CONTENT_LABEL: content_id()})


@dataclass
class FakeEngine:
    """The engine's state, and a record of the requests that it received."""

    containers: dict[str, FakeContainer] = field(default_factory=dict)
    """By name."""
    network_rows: list[dict[str, Any]] = field(default_factory=list)
    attached: dict[str, dict[str, str]] = field(default_factory=dict)
    """By network ID: container names by endpoint key."""
    stale_endpoints: dict[str, dict[str, dict[str, str]]] = field(default_factory=dict)
    """By network ID: the entries of endpoints that have no container."""
    volumes: set[str] = field(default_factory=set)
    images: list[FakeImage] = field(default_factory=lambda: [FakeImage("sha256:0")])
    """All containers use the image `sha256:0`."""
    root_files: dict[str, bytes] = field(default_factory=dict)
    """The files in that image."""
    plugins: dict[str, FakePlugin] = field(default_factory=dict)
    is_in_swarm: bool = False
    security_options: tuple[str, ...] = ()
    info: dict[str, Any] = field(default_factory=dict)
    """Overrides for the output of `docker info`."""
    calls: list[str] = field(default_factory=list)
    """The changes that were requested, in order."""
    queries: list[str] = field(default_factory=list)
    """The list and container inspect requests, in order."""
    pings: Iterator[bool] = field(default_factory=lambda: iter(()))
    """The results of the next pings; later ones succeed."""
    start_errors: list[str] = field(default_factory=list)
    """Errors for the next container starts."""
    on_start: Callable[[FakeContainer], None] | None = None
    """Called after a container has started."""

    @property
    def client(self) -> Docker:
        """A stand-in for the SDK client."""
        from tests.fakes.docker_client import FakeSdkClient  # imports this module

        return cast(Docker, FakeSdkClient(self))

    @property
    def networks(self) -> Mapping[str, FakeNetwork]:
        """By ID."""
        return {
            row["Id"]: FakeNetwork(
                row["Id"], row["Name"], row["Driver"], self.attached.setdefault(row["Id"], {})
            )
            for row in self.network_rows
        }

    def add_container(
        self, name: str, *, member_of: str = "", address: str = "", **fields: Any
    ) -> FakeContainer:
        """Add a container, by default in state "created". `member_of` is the ID of its network."""
        container = FakeContainer(id=f"{len(self.containers) + 1:064x}", name=name, **fields)
        if member_of:
            container.addresses[member_of] = address
        self.containers[name] = container
        return container

    def add(
        self, name: str, *, is_running: bool = True, is_new: bool = False, **fields: Any
    ) -> FakeContainer:
        """Add a container that is running, has exited, or has never run (`is_new`)."""
        status = "running" if is_running else "created" if is_new else "exited"
        return self.add_container(name, status=status, **{"pid": 0 if is_new else 7, **fields})

    def add_ours(self, name: str, **fields: Any) -> FakeContainer:
        """Add a container from an earlier `weave launch`."""
        labels = {LABEL: __version__, CONTENT_LABEL: content_id()}
        return self.add_container(name, labels=labels, **{"status": "running", **fields})

    def add_network(self, name: str, driver: str, attached: Mapping[str, str] | None = None) -> FakeNetwork:
        """Add a network whose ID differs from its name."""
        network_id = self.add_network_row(f"network-{name}", driver, name=name)
        self.attached[network_id] = dict(attached or {})
        return self.networks[network_id]

    def add_network_row(
        self,
        network_id: str,
        driver: str,
        *,
        name: str = "",
        address_driver: str = "",
        config: Any = None,
        options: Any = None,
        labels: Any = None,
    ) -> str:
        """Add a network, by default named like its ID, and return the ID."""
        row = {"Id": network_id, "Name": name or network_id, "Driver": driver}
        ipam = {"Driver": address_driver or driver, "Config": config}
        self.network_rows.append({**row, "IPAM": ipam, "Options": options, "Labels": labels})
        return network_id

    def get_container(self, key: str) -> FakeContainer:
        for container in self.containers.values():
            if container.name == key or container.id.startswith(key):
                return container
        raise NotFound(f"No such container: {key}")

    def get_network(self, key: str) -> FakeNetwork:
        for network in self.networks.values():
            if key in (network.id, network.name):
                return network
        raise NotFound(f"network {key} not found")

    def get_image(self, reference: str) -> FakeImage:
        for image in self.images:
            if reference in (image.id, image.name):
                return image
        raise ImageNotFound(f"No such image: {reference}")

    def get_plugin(self, name: str) -> FakePlugin:
        if name not in self.plugins:
            raise NotFound(f"plugin {name} not found")
        return self.plugins[name]

    def get(self, target: str) -> tuple[int, Any]:
        """The status and body of the response to a GET request."""
        try:
            return 200, self.read(target)
        except NotFound as error:
            return 404, {"message": error.args[0]}

    def read(self, target: str) -> Any:
        """The document at a path, which may have a query. Raises NotFound."""
        path, _, query = target.partition("?")
        match [unquote(part) for part in path.split("/")[1:]]:
            case ["containers", "json"]:
                return self._list_containers(parse_qs(query))
            case ["containers", key, "json"]:
                self.queries.append(f"inspect {key[-2:]}")
                return self.get_container(key).to_details()
            case ["networks"]:
                self.queries.append("list networks")
                return list(self.network_rows)
            case ["networks", key]:
                return self._inspect_network(self.get_network(key))
            case ["images", *name, "json"] if name:
                image = self.get_image("/".join(name))
                return {"Id": image.id, "Config": {"Labels": image.labels}}
            case ["plugins", key, "json"]:
                return self._inspect_plugin(key)
            case ["info"]:
                return {
                    "ServerVersion": "20.10.24",
                    "Swarm": {"LocalNodeState": "active" if self.is_in_swarm else "inactive"},
                    "SecurityOptions": list(self.security_options),
                    **self.info,
                }
        raise NotFound("page not found")

    def _list_containers(self, query: Mapping[str, list[str]]) -> list[dict[str, Any]]:
        self.queries.append("list containers")
        filters: dict[str, list[str]] = json.loads(query.get("filters", ["{}"])[0])
        return [
            container.to_row()
            for container in self.containers.values()
            if container.is_running or "all" in query
            if container.id in filters.get("id", [container.id])
            if container.status in filters.get("status", [container.status])
            if set(filters.get("label", ())) <= {*container.labels, *map("=".join, container.labels.items())}
        ]

    def _inspect_network(self, network: FakeNetwork) -> dict[str, Any]:
        row = next(row for row in self.network_rows if row["Id"] == network.id)
        endpoints = {key: {"Name": name} for key, name in network.attached.items()}
        return {**row, "Containers": endpoints | self.stale_endpoints.get(network.id, {})}

    def _inspect_plugin(self, name: str) -> dict[str, Any]:
        plugin = self.get_plugin(name)
        return {
            "Id": plugin.id,
            "Name": name,
            "Enabled": plugin.is_enabled,
            "Config": {"Entrypoint": plugin.config["entrypoint"]},
            "Settings": {
                "Env": [f"{entry['name']}={entry['value']}" for entry in plugin.config["env"]],
                "Mounts": [{"Source": mount["source"]} for mount in plugin.config["mounts"]],
            },
        }


class FakeDocker(AsyncDockerClient):
    """The daemons' client for a fake engine. Calls run in the event loop, and fail while `is_away` is set."""

    def __init__(self, engine: FakeEngine) -> None:
        super().__init__(read_settings({}))
        self.engine = engine
        self.is_away = False

    async def call(
        self, function: Callable[Concatenate[Docker, P], T], *args: P.args, **kwargs: P.kwargs
    ) -> T:
        await asyncio.sleep(0)
        if self.is_away:
            raise DockerError("cannot reach Docker")
        return function(self.engine.client, *args, **kwargs)

    async def follow_events(
        self, on_subscribed: Callable[[], None], on_event: Callable[[Event], None]
    ) -> None:
        raise AssertionError("the fake has no event stream: tests call the listeners directly")
