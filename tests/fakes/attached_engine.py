"""A Docker engine in memory, as far as daemons look at one: who is on which network. Events by hand."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any, Concatenate, ParamSpec, TypeVar, cast

import requests
from docker.errors import APIError, NotFound

from weave_cli.base.errors import DockerError
from weave_cli.base.settings import read_settings
from weave_cli.engine.async_client import AsyncDockerClient
from weave_cli.engine.client import Docker
from weave_cli.engine.events import Event

P = ParamSpec("P")
T = TypeVar("T")


@dataclass
class FakeAttached:
    """A container; `addresses` by network id, while it runs or is being started."""

    id: str
    name: str
    hostname: str = ""
    domainname: str = ""
    entrypoint: tuple[str, ...] = ()
    is_running: bool = True
    is_being_started: bool = False
    is_new: bool = False
    """It has never run."""
    pid: int = 7
    addresses: dict[str, str] = field(default_factory=dict)
    aliases: tuple[str, ...] = ()
    configured: dict[str, str] = field(default_factory=dict)
    """By network id, from `docker run --ip`."""

    error: str = ""
    """Why its last start failed."""
    host_config: dict[str, Any] = field(default_factory=dict)

    @property
    def status(self) -> str:
        return "running" if self.is_running else "created" if self.is_new else "exited"

    @property
    def has_endpoints(self) -> bool:
        return self.is_running or self.is_being_started

    def networks(self) -> dict[str, Any]:
        return {
            f"name-of-{network}": {
                "NetworkID": network,
                "EndpointID": f"{network}-{self.name}" if self.has_endpoints else "",
                "IPAddress": address if self.has_endpoints else "",
                "Aliases": list(self.aliases) or None,
                "IPAMConfig": {"IPv4Address": self.configured[network]}
                if network in self.configured
                else None,
            }
            for network, address in self.addresses.items()
        }


class FakeEngine:
    """What a test sets up, and what was asked of it (`calls`)."""

    def __init__(self) -> None:
        self.containers: dict[str, FakeAttached] = {}
        self.networks: list[dict[str, Any]] = []
        self.left_over: dict[str, dict[str, dict[str, str]]] = {}
        """By network: endpoints that have no container."""
        self.info_words: dict[str, Any] = {
            "ServerVersion": "20.10.24",
            "Swarm": {"LocalNodeState": "inactive"},
        }
        self.calls: list[str] = []
        self.refusals: list[str] = []
        """Errors for the next starts."""

    def add(self, name: str, **facts: Any) -> FakeAttached:
        """A container with an id of 64 digits."""
        made = FakeAttached(id=f"{len(self.containers) + 1:064x}", name=name, **facts)
        self.containers[made.id] = made
        return made

    def add_network(self, name: str, driver: str, *, address_driver: str = "", **facts: Any) -> str:
        self.networks.append(
            {
                "Id": name,
                "Name": name,
                "Driver": driver,
                "IPAM": {"Driver": address_driver or driver, "Config": facts.pop("config", None)},
                "Options": facts.pop("options", None),
                "Labels": facts.pop("labels", None),
            }
        )
        return name

    @property
    def client(self) -> Docker:
        return cast(Docker, _Client(_Api(self)))


class FakeDocker(AsyncDockerClient):
    """The daemons' client, of a fake engine; calls run at once, in the loop. Away when `is_away`."""

    def __init__(self, engine: FakeEngine) -> None:
        super().__init__(read_settings({}))
        self.engine = engine
        self.is_away = False

    async def call(
        self, function: Callable[Concatenate[Docker, P], T], *arguments: P.args, **words: P.kwargs
    ) -> T:
        await asyncio.sleep(0)
        if self.is_away:
            raise DockerError("cannot reach Docker")
        return function(self.engine.client, *arguments, **words)

    async def follow_events(
        self, on_subscribed: Callable[[], None], on_event: Callable[[Event], None]
    ) -> None:
        raise AssertionError("nobody follows events here: tests call the listeners themselves")


@dataclass
class _Client:
    api: _Api


@dataclass
class _Api:
    engine: FakeEngine

    def inspect_container(self, key: str) -> dict[str, Any]:
        self.engine.calls.append(f"inspect {key[-2:]}")
        found = self.engine.containers.get(key)
        if found is None:
            raise NotFound(f"No such container: {key}")
        return {
            "Id": found.id,
            "Name": f"/{found.name}",
            "Config": {
                "Hostname": found.hostname,
                "Domainname": found.domainname,
                "Entrypoint": found.entrypoint,
            },
            "HostConfig": found.host_config,
            "State": {
                "Running": found.is_running,
                "Restarting": False,
                "Status": found.status,
                "Error": found.error,
                "Pid": found.pid if found.is_running else 0,
            },
            "NetworkSettings": {"Networks": found.networks()},
        }

    def containers(
        self,
        *,
        all: bool = False,  # noqa: A002
        filters: dict[str, list[str]] | None = None,
    ) -> list[dict[str, Any]]:
        self.engine.calls.append("list containers")
        return [
            {
                "Id": each.id,
                "Names": [f"/{each.name}"],
                "State": each.status,
                "HostConfig": each.host_config,
                "NetworkSettings": {"Networks": each.networks()},
            }
            for each in self.engine.containers.values()
            if (each.id in filters["id"] if filters and "id" in filters else all or each.is_running)
            and not (filters and "id" not in filters and each.is_running)
        ]

    def networks(self) -> list[dict[str, Any]]:
        self.engine.calls.append("list networks")
        return list(self.engine.networks)

    def inspect_network(self, key: str) -> dict[str, Any]:
        found = next((row for row in self.engine.networks if row["Id"] == key), None)
        if found is None:
            raise NotFound(f"No such network: {key}")
        return {**found, "Containers": self.engine.left_over.get(key, {})}

    def start(self, key: str) -> None:
        if self.engine.refusals:
            raise APIError("refused", explanation=self.engine.refusals.pop())
        found = self.engine.containers[key]
        found.is_running, found.error = True, ""

    def info(self) -> dict[str, Any]:
        return self.engine.info_words

    def create_network(self, name: str, **words: Any) -> dict[str, Any]:
        if any(row["Name"] == name for row in self.engine.networks):
            response = requests.Response()
            response.status_code = 409
            raise APIError(
                "conflict", response=response, explanation=f"network with name {name} already exists"
            )
        self.engine.add_network(
            name,
            words["driver"],
            address_driver=words["ipam"]["Driver"],
            options=words["options"],
            config=words["ipam"]["Config"],
            labels=words["labels"],
        )
        return {"Id": name}

    def remove_network(self, key: str) -> None:
        self.engine.networks = [row for row in self.engine.networks if row["Id"] != key]
