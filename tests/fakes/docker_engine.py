"""The fake Docker engine: its state, and the JSON documents that it serves.

Tests reach it in one of four ways:

- `FakeEngine.client`, a stand-in for the SDK client;
- `FakeDocker`, a stand-in for the daemons' asyncio client;
- `docker_api.running_docker`, an HTTP server on a Unix socket;
- `docker_daemon.DockerDaemon`, which also calls plugins and reports events, for the assembled daemons.
"""

from __future__ import annotations

import asyncio
import json
import re
import threading
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass, field
from typing import Any, Concatenate, ParamSpec, TypeVar, cast
from urllib.parse import parse_qs, unquote

import requests
from docker.errors import APIError, ImageNotFound, NotFound

from tests.fakes.docker_objects import FakeContainer, FakeImage, FakeNetwork, FakePlugin
from weave_cli import __version__
from weave_cli.base.constants import CONTENT_LABEL, LABEL
from weave_cli.base.errors import DockerError
from weave_cli.base.settings import is_older, read_settings
from weave_cli.deploy.image.recipe import content_id
from weave_cli.engine.async_client import AsyncDockerClient
from weave_cli.engine.connection.client import Docker
from weave_cli.engine.events import Event

__all__ = ["FakeContainer", "FakeDocker", "FakeEngine", "FakeImage", "FakeNetwork", "FakePlugin"]

P = ParamSpec("P")
T = TypeVar("T")

_VERSION = "20.10.24"
#: Whether a row of `docker ps` matches one value of a filter.
_FILTERS: dict[str, Callable[[Any, str], object]] = {
    "id": lambda row, value: row["Id"].startswith(value),
    "name": lambda row, value: re.search(value, row["Names"][0]) or re.search(value, row["Names"][0][1:]),
    "status": lambda row, value: row["State"] == value,
    "volume": lambda row, value: any(
        bind.startswith(f"{value}:") for bind in row["HostConfig"].get("Binds") or ()
    ),
    "network": lambda row, value: any(
        key == value or entry["NetworkID"].startswith(value)
        for key, entry in row["NetworkSettings"]["Networks"].items()
    ),
}


def refusal(explanation: str, status: int = 500) -> APIError:
    """The exception that the SDK raises for an error response."""
    response = requests.Response()
    response.status_code = status
    return APIError(explanation, response=response, explanation=explanation)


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
    unlabelled_volumes: set[str] = field(default_factory=set)
    """Those of `volumes` that weave did not create."""
    volume_details: dict[str, dict[str, Any]] = field(default_factory=dict)
    """Further keys of a volume's inspection, such as `Options`."""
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
    past_events: list[dict[str, Any]] = field(default_factory=list)
    pings: Iterator[bool] = field(default_factory=lambda: iter(()))
    """The results of the next pings; later ones succeed."""
    start_errors: list[str] = field(default_factory=list)
    """Errors for the next container starts."""
    on_start: Callable[[FakeContainer], None] | None = None
    """Called after a container has started."""
    on_read: Callable[[str], None] = lambda _: None
    """Called with the path of each GET request, before the response is built."""
    import_error: str = ""
    waiting: list[str] = field(default_factory=list)
    """The container's name for each request that waits for `unlock`, even if its client has left."""
    _unlocked: threading.Condition = field(default_factory=threading.Condition)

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

    @property
    def is_before_25(self) -> bool:
        return self.is_before("25.0")

    @property
    def is_before_29(self) -> bool:
        return self.is_before("29.0")

    def is_before(self, version: str) -> bool:
        return is_older(self.info.get("ServerVersion", _VERSION), version)

    def add_container(
        self, name: str, *, member_of: str = "", address: str = "", **fields: Any
    ) -> FakeContainer:
        """Add a container, by default in state "created". `member_of` is the ID of its network."""
        number = len(self.containers) + 1
        while any(other.id == f"{number:064x}" for other in self.containers.values()):
            number += 1
        container = FakeContainer(id=f"{number:064x}", name=name, **fields)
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
        labels = {LABEL: __version__} if driver == "weavemesh" else None
        network_id = self.add_network_row(f"network-{name}", driver, name=name, labels=labels)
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
        """Look up by full ID, then by name, then by ID prefix."""
        containers = list(self.containers.values())
        matches = (
            [container for container in containers if container.id == key]
            or [container for container in containers if container.name == key.removeprefix("/")]
            or [container for container in containers if container.id.startswith(key)]
        )
        if len(matches) > 1:
            raise refusal(
                f"multiple IDs found with provided prefix: {key}", 500 if self.is_before_25 else 400
            )
        if matches:
            return matches[0]
        raise NotFound(f"No such container: {key}")

    def get_network(self, key: str) -> FakeNetwork:
        """Look up by full ID, then by name, then by ID prefix."""
        networks = self.networks
        if key in networks:
            return networks[key]
        named = [network for network in networks.values() if network.name == key]
        matches = named or [network for network in networks.values() if network.id.startswith(key)]
        if len(matches) > 1:
            basis = "name" if named else "ID prefix"
            raise refusal(f"network {key} is ambiguous ({len(matches)} matches found based on {basis})", 400)
        if matches:
            return matches[0]
        raise NotFound(f"network {key} not found")

    def lock(self, key: str) -> None:
        """Lock a container as `docker cp` does: inspecting it blocks, but listing it does not."""
        self.get_container(key).is_locked = True

    def unlock(self, key: str) -> None:
        with self._unlocked:
            self.get_container(key).is_locked = False
            self._unlocked.notify_all()

    @contextmanager
    def locked(self, *keys: str) -> Iterator[None]:
        for key in keys:
            self.lock(key)
        try:
            yield
        finally:
            for key in keys:
                self.unlock(key)

    def _wait_for_unlock(self, container: FakeContainer) -> None:
        if not container.is_locked:
            return
        if threading.current_thread() is threading.main_thread():
            raise requests.ReadTimeout  # a test that waits here could never unlock it
        with self._unlocked:
            self.waiting.append(container.name)
            self._unlocked.wait_for(lambda: not container.is_locked)
            self.waiting.remove(container.name)

    def get_image(self, reference: str) -> FakeImage:
        for image in self.images:
            if reference in (image.id, image.name):
                return image
        raise ImageNotFound(f"No such image: {reference}")

    def list_images(self, filters: Mapping[str, list[str]]) -> list[FakeImage]:
        return [
            image
            for image in self.images
            if image.name in filters.get("reference", [image.name]) and _has_labels(image.labels, filters)
        ]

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
        except APIError as error:
            return error.status_code or 500, {"message": error.explanation}

    def read(self, target: str) -> Any:
        """The document at a path, which may have a query. Raises APIError."""
        path, _, query = target.partition("?")
        self.on_read(path)
        match [unquote(part) for part in path.split("/")[1:]]:
            case ["containers", "json"]:
                return self._list_containers(query)
            case ["containers", key, "json"]:
                self.queries.append(f"inspect {key[-2:]}")
                container = self.get_container(key)
                self._wait_for_unlock(container)
                return container.to_details()
            case ["networks"]:
                self.queries.append("list networks")
                return list(self.network_rows)
            case ["networks", key]:
                return self._inspect_network(self.get_network(key))
            case ["images", "json"]:
                return [{"Id": image.id} for image in self.list_images(_read_filters(query))]
            case ["images", *name, "json"] if name:
                return self.get_image("/".join(name)).attrs
            case ["plugins", key, "json"]:
                return self._inspect_plugin(key)
            case ["info"]:
                return {
                    "ServerVersion": _VERSION,
                    "Swarm": {"LocalNodeState": "active" if self.is_in_swarm else "inactive"},
                    "SecurityOptions": list(self.security_options),
                    **self.info,
                }
        raise NotFound("page not found")

    def _list_containers(self, query: str) -> list[dict[str, Any]]:
        self.queries.append("list containers")
        filters = _read_filters(query)
        limit = int(parse_qs(query).get("limit", ["0"])[0])
        includes_stopped = parse_qs(query).get("all") == ["1"] or limit > 0 or "status" in filters
        rows = [
            container.to_row()
            for container in reversed(list(self.containers.values()))
            if container.status in ("running", "paused", "restarting") or includes_stopped
            if _has_labels(container.labels, filters)
        ]
        for kind in filters.keys() - {"label"}:
            rows = [row for row in rows if any(_FILTERS[kind](row, value) for value in filters[kind])]
        return rows[:limit] if limit > 0 else rows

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


def _read_filters(query: str) -> dict[str, list[str]]:
    return dict(json.loads(parse_qs(query).get("filters", ["{}"])[0]))


def _has_labels(labels: Mapping[str, str], filters: Mapping[str, list[str]]) -> bool:
    return set(filters.get("label", ())) <= {*labels, *map("=".join, labels.items())}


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
