from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

import pytest

from tests.fakes.docker_engine import FakeContainer, FakeDocker, FakeEngine
from tests.fakes.router_api import OWN_ORIGIN, FakeRouterApi, running_router
from tests.fakes.until import until
from weave_cli.attach.registrar.address_reaper import AddressReaper
from weave_cli.engine.events import ContainerEvent, NetworkEvent
from weave_cli.net.addresses import parse_cidr
from weave_cli.router_api.aio import AsyncRouterClient


class Host:
    """An AddressReaper with a fake engine and a fake router. Tests inject Docker's events."""

    def __init__(self, router: FakeRouterApi, client: AsyncRouterClient, grace_s: float) -> None:
        self.router = router
        self.engine = FakeEngine()
        self.docker = FakeDocker(self.engine)
        self.reaper = AddressReaper(self.docker, client, grace_s=grace_s)

    def container(self, name: str, *, is_running: bool = True) -> FakeContainer:
        container = self.engine.add(name, pid=7, is_running=is_running)
        self.router.owned[container.id] = [parse_cidr("10.32.0.1/12")]
        return container

    def event(self, action: str, container: FakeContainer) -> None:
        self.reaper.on_event(ContainerEvent(action=action, container_id=container.id))

    async def wait_released(self, container: FakeContainer) -> None:
        await until(lambda: container.id not in self.router.owned)


@asynccontextmanager
async def running_reaper(*, grace_s: float = 0.05) -> AsyncIterator[Host]:
    async with running_router() as router, AsyncRouterClient(router.address) as client:
        host = Host(router, client, grace_s)
        task = asyncio.create_task(host.reaper.run())
        try:
            yield host
        finally:
            task.cancel()


async def test_stopped_container_is_released_after_the_grace_period() -> None:
    async with running_reaper() as host:
        dead, restarted = host.container("dead", is_running=False), host.container("restarted")
        host.event("die", restarted)
        host.event("die", dead)
        assert dead.id in host.router.owned
        await host.wait_released(dead)
        assert restarted.id in host.router.owned


async def test_removed_container_is_released_immediately() -> None:
    async with running_reaper(grace_s=1000) as host:
        removed = host.container("removed", is_running=False)
        host.router.names = {
            (removed.id, OWN_ORIGIN, 1, "removed.weave.local"),
            ("other", OWN_ORIGIN, 2, "other.weave.local"),
        }
        host.event("die", removed)
        host.event("destroy", removed)
        await host.wait_released(removed)
        await until(lambda: {name[0] for name in host.router.names} == {"other"})


async def test_resync_releases_only_stopped_containers() -> None:
    async with running_reaper() as host:
        dead, alive = host.container("dead", is_running=False), host.container("alive")
        host.router.owned["weave:expose"] = host.router.owned["10.32.0.9"] = [parse_cidr("10.32.0.9/12")]
        host.reaper.resync()
        await host.wait_released(dead)
        assert set(host.router.owned) == {alive.id, "weave:expose", "10.32.0.9"}


async def test_failure_is_retried_and_logged_once(caplog: pytest.LogCaptureFixture) -> None:
    caplog.set_level("INFO", "weave_cli.attach.registrar.address_reaper")
    async with running_reaper() as host:
        dead = host.container("dead", is_running=False)
        host.docker.is_away = True
        for _ in range(3):
            host.event("die", dead)
            host.reaper.resync()
        await asyncio.sleep(0.3)
        assert dead.id in host.router.owned
        assert len(caplog.messages) == 1
        host.docker.is_away = False
        host.reaper.on_event(
            NetworkEvent(action="connect", network_id="n", driver="weavemesh", container_id=dead.id)
        )
        await host.wait_released(dead)
