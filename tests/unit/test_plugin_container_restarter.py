"""Containers that Docker started before us are started again, once there is a router, and no others."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from types import SimpleNamespace
from typing import Any, cast

import pytest
from docker.errors import APIError

from tests.fakes.attached_engine import FakeDoor, FakeEngine
from tests.fakes.docker_client import refusal
from tests.fakes.until import until
from weave_cli.api.answers import Contact
from weave_cli.containers.client import Docker
from weave_cli.plugin.container_restarter import ContainerRestarter
from weave_cli.registration.router_monitor import RouterMonitor

pytestmark = pytest.mark.unit

_ABSENT = 'could not read CA certificate "/the-weave-plugin-is-not-running"'


class Engine(FakeEngine):
    """Keeps why containers are down, and starts them when asked."""

    def __init__(self) -> None:
        super().__init__()
        self.down: dict[str, dict[str, Any]] = {}
        self.refusals: list[APIError] = []

    def add_down(self, name: str, error: str, *, network: str = "mine") -> None:
        self.down[name] = {
            "Id": name,
            "Name": f"/{name}",
            "State": {"Status": "exited", "Error": error},
            "HostConfig": {"RestartPolicy": {"Name": "always"}},
            "NetworkSettings": {"Networks": {network: {"NetworkID": network}}},
        }

    @property
    def running(self) -> set[str]:
        return {name for name, facts in self.down.items() if facts["State"]["Status"] == "running"}

    def start(self, name: str) -> None:
        if self.refusals:
            raise self.refusals.pop()
        self.down[name]["State"] = {"Status": "running", "Error": ""}

    def containers_listed(self, *, all: bool, filters: dict[str, list[str]]) -> list[dict[str, Any]]:  # noqa: A002
        return [facts for facts in self.down.values() if facts["State"]["Status"] in filters["status"]]

    @property
    def client(self) -> Docker:
        api = SimpleNamespace(
            networks=lambda: self.networks,
            containers=self.containers_listed,
            inspect_container=lambda name: self.down[name],
            start=self.start,
        )
        return cast(Docker, SimpleNamespace(api=api))


def reviving(scenario: Callable[[Engine, RouterMonitor, ContainerRestarter], Awaitable[None]]) -> None:
    async def run() -> None:
        engine = Engine()
        engine.add_network("mine", "weavemesh")
        engine.add_network("addresses", "bridge", address_driver="weave")
        engine.add_network("other", "bridge")
        monitor = RouterMonitor(cast(Any, None))
        revival = ContainerRestarter(
            FakeDoor(engine),
            monitor,
            drivers=("weavemesh", "weave"),
            wait_until_connected=lambda container: asyncio.sleep(0.001),
            pauses_s=(0.0, 0.01, 0.01, 0.01),
        )
        task = asyncio.create_task(revival.run())
        try:
            async with asyncio.timeout(20):
                await scenario(engine, monitor, revival)
        finally:
            task.cancel()

    asyncio.run(run())


def test_restarts_only_containers_that_failed_for_want_of_the_plugin() -> None:
    async def scenario(engine: Engine, monitor: RouterMonitor, revival: ContainerRestarter) -> None:
        monitor.contact = cast(Contact, object())
        engine.add_down("stranded", _ABSENT)
        engine.add_down("stopped", "")
        engine.add_down("elsewhere", _ABSENT, network="other")
        revival.wake()
        await until(lambda: engine.running == {"stranded"})

    reviving(scenario)


def test_restarts_containers_that_use_the_network_of_a_failed_one() -> None:
    async def scenario(engine: Engine, monitor: RouterMonitor, revival: ContainerRestarter) -> None:
        monitor.contact = cast(Contact, object())
        engine.add_down("stranded", _ABSENT)
        for name, owner in (("sidecar", "stranded"), ("elsewhere", "other")):
            engine.add_down(name, f"cannot join network of a non running container: {owner}", network="host")
            engine.down[name]["HostConfig"]["NetworkMode"] = f"container:{owner}"
        revival.wake()
        await until(lambda: engine.running == {"stranded", "sidecar"})

    reviving(scenario)


def test_waits_for_the_router() -> None:
    async def scenario(engine: Engine, monitor: RouterMonitor, revival: ContainerRestarter) -> None:
        engine.add_down("stranded", _ABSENT)
        revival.wake()
        await asyncio.sleep(0.05)
        assert engine.running == set()
        monitor.contact = cast(Contact, object())
        revival.wake()
        await until(lambda: engine.running == {"stranded"})

    reviving(scenario)


def test_retries_failed_starts() -> None:
    async def scenario(engine: Engine, monitor: RouterMonitor, revival: ContainerRestarter) -> None:
        monitor.contact = cast(Contact, object())
        engine.refusals = [refusal("no space left on device")]
        engine.add_down("stranded", _ABSENT)
        revival.wake()
        await until(lambda: engine.running == {"stranded"})

    reviving(scenario)
