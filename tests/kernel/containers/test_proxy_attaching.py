"""Failure cases of the proxy's attach step, with real namespaces and fakes of Docker and the router."""

from __future__ import annotations

import asyncio
import re
import subprocess
import threading
import time
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any

import pytest

from tests.fakes.docker_api import FakeDockerApi, running_docker
from tests.fakes.fake_router import FakeRouterApi, running_router
from tests.fakes.until import until
from tests.kernel.harness.namespaces import Underlay
from weave_cli.daemon.proxy_options import RewritingOptions
from weave_cli.daemon.tasks import cancel
from weave_cli.engine.async_client import AsyncDockerClient
from weave_cli.host.devices.guest import is_entrypoint_released, release_entrypoint
from weave_cli.net.addresses import parse_cidr
from weave_cli.proxy.http.exchange import Request, RequestRejectedError, parse_target
from weave_cli.proxy.http.http1 import Headers
from weave_cli.proxy.rewriting import attacher as attacher_module
from weave_cli.proxy.rewriting.attacher import Attacher, AttachError
from weave_cli.proxy.rewriting.exchanges import Exec
from weave_cli.proxy.rewriting.proxied import read_proxied
from weave_cli.proxy.rewriting.queries import Queries
from weave_cli.registrar.registrar import Registrar
from weave_cli.registrar.router_monitor import RouterMonitor
from weave_cli.router_api.aio import AsyncRouterClient
from weave_cli.router_api.responses import AllocatorState

_ID = "d" * 64


class WaitingContainer:
    """A process in a namespace, which the fake Docker reports as a container waiting to be attached."""

    def __init__(self, underlay: Underlay, docker: FakeDockerApi, *, name: str = "c") -> None:
        self.docker = docker
        self.namespace = underlay.namespace(name)
        self.process = subprocess.Popen(["ip", "netns", "exec", self.namespace, "sleep", "1000"])
        while Path(f"/proc/{self.process.pid}/comm").read_text().strip() != "sleep":
            time.sleep(0.005)
        self.details: dict[str, Any] = {
            "Id": _ID,
            "Name": "/web",
            "Path": "/w/w",
            "Args": ["sleep"],
            "State": {"Running": True, "Pid": self.process.pid, "Status": "running"},
            "Config": {
                "Entrypoint": ["/w/w"],
                "Cmd": ["sleep"],
                "Hostname": "web",
                "Domainname": "weave.local",
                "Env": [],
            },
            "HostConfig": {"NetworkMode": "default"},
        }
        docker.responses[f"/containers/{_ID}/json"] = self.details
        for path in ("/version", "/v1.41/version"):
            docker.responses[path] = {"ApiVersion": "1.41", "Version": "24.0.0"}

    def was_requested(self, path: str) -> bool:
        """Whether the attacher has asked for it. The registrar uses the version in the body of /version."""
        return any(line.endswith(path) and "/v1.41/" not in line for line in self.docker.requests)

    def has_exited(self) -> bool:
        return self.process.poll() is not None


@pytest.fixture
def waiting(underlay: Underlay, tmp_path: Path) -> Iterator[WaitingContainer]:
    with running_docker(tmp_path) as docker:
        container = WaitingContainer(underlay, docker)
        yield container
        container.process.kill()
        container.process.wait()


@asynccontextmanager
async def _running_attacher(
    waiting: WaitingContainer, *, has_router: bool = True, options: RewritingOptions | None = None
) -> AsyncIterator[tuple[Attacher, FakeRouterApi]]:
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(attacher_module, "_ADDRESS_TIMEOUT_S", 0.3)
        patch.setattr(attacher_module, "_ADDRESS_CHECK_S", 0.1)
        async with running_router() as router:
            address = router.address
            if not has_router:
                await router.stop()
            settings = waiting.docker.settings(WEAVE_HTTP_ADDR=address)
            async with AsyncRouterClient(address) as client:
                docker, monitor = AsyncDockerClient(settings), RouterMonitor(client, interval_s=0.05)
                registrar = Registrar(docker, client, monitor)
                attacher = Attacher(docker, client, settings, options or RewritingOptions(), registrar)
                tasks = [asyncio.create_task(service.run()) for service in (monitor, registrar)]
                try:
                    yield attacher, router
                finally:
                    await attacher.close()
                    await cancel(*tasks)


async def _start(attacher: Attacher, waiting: WaitingContainer) -> str:
    """Simulate a client's start request that fails, and return the error."""
    container = read_proxied(waiting.details)
    assert container is not None
    with attacher.client_start(container) as before, pytest.raises(AttachError) as error:
        await attacher.wait_attached(_ID, before)
    return str(error.value)


async def test_address_timeout_is_explained_and_nothing_stays_allocated(waiting: WaitingContainer) -> None:
    async with _running_attacher(waiting) as (attacher, router):
        router.ring.clear()
        router.allocator_state = AllocatorState.UNAVAILABLE
        router.ipam_status = "awaiting consensus (quorum: 2, known: 1)"
        reason = await _start(attacher, waiting)
        assert re.match(r"no address within \d+ s: allocator status: awaiting consensus", reason)
        assert router.owned == {}
        await until(lambda: router.waiting == 0)
    assert not is_entrypoint_released(waiting.process.pid), "its program has not started"


async def test_failed_start_keeps_the_address_of_the_earlier_run(waiting: WaitingContainer) -> None:
    async with _running_attacher(waiting) as (attacher, router):
        router.owned[_ID] = [parse_cidr("10.32.0.9/12")]
        router.answers[f"POST /ip/{_ID}"] = (400, "no majority")
        assert "no majority" in await _start(attacher, waiting)
        assert router.owned == {_ID: [parse_cidr("10.32.0.9/12")]}


async def test_process_is_killed_directly_if_docker_fails(waiting: WaitingContainer) -> None:
    del waiting.docker.responses["/version"]

    async with _running_attacher(waiting, has_router=False) as (attacher, _):
        await _start(attacher, waiting)
        await until(waiting.has_exited)


async def test_missing_program_is_reported_after_the_container_is_removed(waiting: WaitingContainer) -> None:
    """`docker run --rm` removes it at once; the client's exit status 127 follows from this text."""
    container = read_proxied(waiting.details)
    assert container is not None
    del waiting.docker.responses[f"/containers/{_ID}/json"]

    async with _running_attacher(waiting) as (attacher, _):
        with attacher.client_start(container) as before, pytest.raises(AttachError) as error:
            attacher.on_start(_ID)
            attacher.on_end(_ID, 127)
            attacher.on_removal(_ID)
            await attacher.wait_attached(_ID, before)
        assert str(error.value) == 'exec: "sleep": executable file not found in $PATH'


async def test_start_succeeds_if_the_container_is_killed_immediately(waiting: WaitingContainer) -> None:
    """As without the proxy: `docker run` then exits with the status of the container."""
    container = read_proxied(waiting.details)
    assert container is not None
    waiting.details["State"] = {"Running": False, "Pid": 0}

    async with _running_attacher(waiting) as (attacher, _):
        with attacher.client_start(container) as before:
            attacher.on_start(_ID)
            attacher.on_end(_ID, 137)
            await attacher.wait_attached(_ID, before)


async def test_start_succeeds_if_the_container_is_restarted_immediately(waiting: WaitingContainer) -> None:
    container = read_proxied(waiting.details)
    assert container is not None
    running = waiting.details["State"]
    waiting.details["State"] = {"Running": False, "Pid": 0}

    async with _running_attacher(waiting, options=RewritingOptions(wants_default_ipalloc=False)) as (
        attacher,
        _,
    ):
        with attacher.client_start(container) as before:
            attacher.on_start(_ID)
            await until(lambda: waiting.was_requested(f"/containers/{_ID}/json"))
            waiting.details["State"] = running
            attacher.on_end(_ID, 137)
            attacher.on_start(_ID)
            await attacher.wait_attached(_ID, before)
        assert is_entrypoint_released(waiting.process.pid)


async def test_exec_times_out_while_the_container_waits(waiting: WaitingContainer) -> None:
    waiting.docker.responses["/containers/web/json"] = waiting.details
    request = Request(
        method="POST", target=parse_target("/containers/web/exec"), headers=Headers(()), body=b""
    )

    async with _running_attacher(waiting, has_router=False) as (attacher, _):
        with pytest.raises(RequestRejectedError) as error:
            await Exec(Queries(waiting.docker.settings()), attacher, "web", timeout_s=1).prepare(request)
        assert error.value.status == 409
        assert str(error.value).startswith(
            "container web is still waiting for the network: the weave router is not running"
        )
        assert not waiting.has_exited()


async def test_attach_in_progress_keeps_its_address_at_shutdown(
    waiting: WaitingContainer, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The interface may already have the address, and the next proxy requests it again."""
    started, may_finish = threading.Event(), threading.Event()

    def attach_slowly(*_: object) -> None:
        started.set()
        may_finish.wait(30)

    monkeypatch.setattr(attacher_module, "attach_blocking", attach_slowly)

    async with _running_attacher(waiting) as (attacher, router):
        attacher.on_start(_ID)
        await until(started.is_set)
        await attacher.close()
        may_finish.set()
        assert list(router.owned) == [_ID]


async def test_unattachable_container_is_killed_so_that_its_restart_policy_applies(
    waiting: WaitingContainer,
) -> None:
    waiting.details["Config"]["Env"] = ["WEAVE_CIDR=nonsense"]

    async with _running_attacher(waiting) as (attacher, _):
        attacher.on_start(_ID)
        await until(waiting.has_exited)


@pytest.mark.refrains("kill or stop a container")
async def test_container_found_by_a_scan_is_never_killed(waiting: WaitingContainer) -> None:
    waiting.details["Config"]["Env"] = ["WEAVE_CIDR=nonsense"]
    waiting.docker.responses["/containers/json"] = [
        {"Id": _ID, "Command": "/w/w sleep"},
        {"Id": "e" * 64, "Command": "sleep"},
    ]

    async with _running_attacher(waiting) as (attacher, _):
        await attacher.attach_all()
        await until(lambda: waiting.was_requested(f"/containers/{_ID}/json"))
        await asyncio.sleep(0.3)
        assert not waiting.has_exited()
        assert not waiting.was_requested(f"/containers/{'e' * 64}/json")


async def test_scan_finds_a_restart_without_an_event(waiting: WaitingContainer, underlay: Underlay) -> None:
    waiting.docker.responses["/containers/json"] = [{"Id": _ID, "Command": "/w/w sleep"}]
    assert release_entrypoint(waiting.process.pid)

    async with _running_attacher(waiting, options=RewritingOptions(wants_default_ipalloc=False)) as (
        attacher,
        _,
    ):
        await attacher.wait_attached(_ID)
        restarted = WaitingContainer(underlay, waiting.docker, name="again")
        try:
            await attacher.attach_all()
            await until(lambda: is_entrypoint_released(restarted.process.pid))
        finally:
            restarted.process.kill()
            restarted.process.wait()


async def test_restart_during_a_failing_attach_gets_its_own_job(
    waiting: WaitingContainer, underlay: Underlay
) -> None:
    async with _running_attacher(waiting) as (attacher, router):
        router.ring.clear()
        attacher.on_start(_ID)
        await until(lambda: router.waiting > 0)
        restarted = WaitingContainer(underlay, waiting.docker, name="again")
        restarted.details["Config"]["Env"] = ["WEAVE_CIDR=none"]
        try:
            attacher.on_start(_ID)
            await until(lambda: is_entrypoint_released(restarted.process.pid))
        finally:
            restarted.process.kill()
            restarted.process.wait()


async def test_failed_inspect_is_retried(waiting: WaitingContainer) -> None:
    waiting.details["Config"]["Env"] = ["WEAVE_CIDR=none"]
    path = f"/containers/{_ID}/json"
    waiting.docker.statuses[path] = 500

    async with _running_attacher(waiting) as (attacher, _):
        attacher.on_start(_ID)
        await until(lambda: waiting.was_requested(path))
        del waiting.docker.statuses[path]
        await until(lambda: is_entrypoint_released(waiting.process.pid))
