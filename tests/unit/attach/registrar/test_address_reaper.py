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


class Watched:
    """Owners between a fake engine and a fake router, with Docker's events by hand."""

    def __init__(self, router: FakeRouterApi, client: AsyncRouterClient, grace_s: float) -> None:
        self.router = router
        self.engine = FakeEngine()
        self.docker = FakeDocker(self.engine)
        self.deaths = AddressReaper(self.docker, client, grace_s=grace_s)

    def container(self, name: str, *, is_running: bool = True) -> FakeContainer:
        made = self.engine.add(name, pid=7, is_running=is_running)
        self.router.owned[made.id] = [parse_cidr("10.32.0.1/12")]
        return made

    def event(self, action: str, container: FakeContainer) -> None:
        self.deaths.on_event(ContainerEvent(action=action, container_id=container.id))

    async def has_given_back(self, container: FakeContainer) -> None:
        await until(lambda: container.id not in self.router.owned)


@asynccontextmanager
async def watching(*, grace_s: float = 0.05) -> AsyncIterator[Watched]:
    async with running_router() as router, AsyncRouterClient(router.address) as client:
        watched = Watched(router, client, grace_s)
        task = asyncio.create_task(watched.deaths.run())
        try:
            yield watched
        finally:
            task.cancel()


async def test_a_dead_container_gives_its_addresses_back_after_the_grace() -> None:
    async with watching() as watched:
        dead, restarted = watched.container("dead", is_running=False), watched.container("restarted")
        watched.event("die", restarted)
        watched.event("die", dead)
        assert dead.id in watched.router.owned
        await watched.has_given_back(dead)
        assert restarted.id in watched.router.owned


async def test_a_removed_container_does_so_at_once() -> None:
    async with watching(grace_s=1000) as watched:
        removed = watched.container("removed", is_running=False)
        watched.router.names = {
            (removed.id, OWN_ORIGIN, 1, "removed.weave.local"),
            ("other", OWN_ORIGIN, 2, "other.weave.local"),
        }
        watched.event("die", removed)
        watched.event("destroy", removed)
        await watched.has_given_back(removed)
        await until(lambda: {name[0] for name in watched.router.names} == {"other"})


async def test_deaths_that_nobody_told_are_found_and_other_owners_left_alone() -> None:
    async with watching() as watched:
        dead, alive = watched.container("dead", is_running=False), watched.container("alive")
        watched.router.owned["weave:expose"] = watched.router.owned["10.32.0.9"] = [
            parse_cidr("10.32.0.9/12")
        ]
        watched.deaths.resync()
        await watched.has_given_back(dead)
        assert set(watched.router.owned) == {alive.id, "weave:expose", "10.32.0.9"}


async def test_what_failed_is_tried_again_and_told_once(caplog: pytest.LogCaptureFixture) -> None:
    caplog.set_level("INFO", "weave_cli.attach.registrar.address_reaper")
    async with watching() as watched:
        dead = watched.container("dead", is_running=False)
        watched.docker.is_away = True
        for _ in range(3):
            watched.event("die", dead)
            watched.deaths.resync()
        await asyncio.sleep(0.3)
        assert dead.id in watched.router.owned
        assert len(caplog.messages) == 1
        watched.docker.is_away = False
        watched.deaths.on_event(
            NetworkEvent(action="connect", network_id="n", driver="weavemesh", container_id=dead.id)
        )
        await watched.has_given_back(dead)
