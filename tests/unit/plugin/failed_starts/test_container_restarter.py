"""Containers that failed because Docker started them before the plugin are restarted once the router runs."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Awaitable, Callable, Collection
from contextlib import nullcontext
from datetime import UTC, datetime, timedelta
from typing import Any, cast

import pytest

from tests.fakes.docker_engine import FakeDocker, FakeEngine
from tests.fakes.until import until
from weave_cli.plugin.failed_starts.container_restarter import ContainerRestarter
from weave_cli.plugin.journal import Journal
from weave_cli.registrar.router_monitor import RouterMonitor
from weave_cli.router_api.responses import RouterInstance

pytestmark = pytest.mark.unit

_PLUGIN_MISSING = 'could not read CA certificate "/the-weave-plugin-is-not-running"'


def add_stopped(engine: FakeEngine, name: str, error: str, *, network: str = "mine", **settings: Any) -> None:
    config = {"RestartPolicy": {"Name": "always"}, **settings}
    engine.add(name, is_running=False, error=error, addresses={network: ""}, host_config=config)


def running(engine: FakeEngine) -> set[str]:
    return {container.name for container in engine.containers.values() if container.is_running}


def with_restarter(
    scenario: Callable[[FakeEngine, RouterMonitor, ContainerRestarter], Awaitable[None]],
    report_waiting: Callable[[Collection[str]], None] = lambda names: None,
) -> None:
    async def run() -> None:
        engine = FakeEngine()
        engine.add_network_row("mine", "weavemesh")
        engine.add_network_row("addresses", "bridge", address_driver="weave")
        engine.add_network_row("other", "bridge")
        monitor = RouterMonitor(cast(Any, None))
        journal = Journal(":memory:")
        restarter = ContainerRestarter(
            FakeDocker(engine),
            monitor,
            journal,
            drivers=("weavemesh", "weave"),
            is_allocator_paused=lambda: asyncio.sleep(0, False),
            announce=lambda containers: nullcontext(),
            wait_until_connected=lambda container, name, waiting: asyncio.sleep(0.001),
            on_started=lambda container: asyncio.sleep(0),
            report_waiting=report_waiting,
            pauses_s=(0.0, 0.01, 0.01, 0.01),
        )
        task = asyncio.create_task(restarter.run())
        try:
            async with asyncio.timeout(20):
                await scenario(engine, monitor, restarter)
        finally:
            task.cancel()
            journal.close()

    asyncio.run(run())


def test_restarts_only_containers_that_failed_without_the_plugin() -> None:
    async def scenario(engine: FakeEngine, monitor: RouterMonitor, restarter: ContainerRestarter) -> None:
        monitor.contact = cast(RouterInstance, object())
        add_stopped(engine, "stranded", _PLUGIN_MISSING)
        add_stopped(engine, "stopped", "")
        add_stopped(engine, "elsewhere", _PLUGIN_MISSING, network="other")
        restarter.wake()
        await until(lambda: running(engine) == {"stranded"})

    with_restarter(scenario)


def test_reports_each_container_until_it_runs() -> None:
    reports: list[set[str]] = []

    async def scenario(engine: FakeEngine, monitor: RouterMonitor, restarter: ContainerRestarter) -> None:
        monitor.contact = cast(RouterInstance, object())
        for name in ("db", "web"):
            add_stopped(engine, name, _PLUGIN_MISSING)
        add_stopped(engine, "stopped", "")
        restarter.wake()
        await until(lambda: set() in reports)
        assert running(engine) == {"db", "web"}

    with_restarter(scenario, lambda names: reports.append(set(names)))
    assert reports[0] == {"db", "web"} and len(reports[1]) == 1


@pytest.mark.parametrize(
    ("setting", "value", "error"),
    [
        ("NetworkMode", "container:{}", "cannot join network of a non running container: {}"),
        ("PidMode", "container:{}", "failed to join PID namespace: container {} is not running"),
        ("IpcMode", "container:{}", "can't join IPC of container {0}: container {0} is not running"),
        ("Links", "/{}:/sidecar/db", "Cannot link to a non running container: /{} AS /sidecar/db"),
    ],
)
def test_restarts_containers_after_the_failed_one_that_they_need(
    setting: str, value: str, error: str
) -> None:
    async def scenario(engine: FakeEngine, monitor: RouterMonitor, restarter: ContainerRestarter) -> None:
        monitor.contact = cast(RouterInstance, object())
        add_stopped(engine, "member", _PLUGIN_MISSING, PidMode="container:second")
        for name, owner in (("second", "sidecar"), ("sidecar", "stranded"), ("elsewhere", "other")):
            settings = {setting: [value.format(owner)] if setting == "Links" else value.format(owner)}
            add_stopped(engine, name, error.format(owner), network="host", **settings)
        add_stopped(engine, "broken", "no such file", network="host", PidMode="container:stranded")
        add_stopped(engine, "stranded", _PLUGIN_MISSING)
        restarter.wake()
        await until(lambda: "member" in running(engine))
        assert engine.calls == [f"start {name}" for name in ("stranded", "sidecar", "second", "member")]

    with_restarter(scenario)


def test_leaves_a_container_that_is_changed_while_it_waits_for_its_turn() -> None:
    async def scenario(engine: FakeEngine, monitor: RouterMonitor, restarter: ContainerRestarter) -> None:
        monitor.contact = cast(RouterInstance, object())
        for name in ("first", "retired", "last"):
            add_stopped(engine, name, _PLUGIN_MISSING)
        engine.on_start = lambda _: engine.containers["retired"].host_config.clear()
        restarter.wake()
        await until(lambda: "last" in running(engine))
        assert running(engine) == {"first", "last"}

    with_restarter(scenario)


def test_waits_for_the_router() -> None:
    async def scenario(engine: FakeEngine, monitor: RouterMonitor, restarter: ContainerRestarter) -> None:
        add_stopped(engine, "stranded", _PLUGIN_MISSING)
        restarter.wake()
        await asyncio.sleep(0.05)
        assert running(engine) == set()
        monitor.contact = cast(RouterInstance, object())
        restarter.wake()
        await until(lambda: running(engine) == {"stranded"})

    with_restarter(scenario)


def test_retries_failed_starts() -> None:
    async def scenario(engine: FakeEngine, monitor: RouterMonitor, restarter: ContainerRestarter) -> None:
        monitor.contact = cast(RouterInstance, object())
        engine.start_errors = ["no space left on device"]
        add_stopped(engine, "stranded", _PLUGIN_MISSING)
        restarter.wake()
        await until(lambda: running(engine) == {"stranded"})

    with_restarter(scenario)


def test_restarts_containers_without_a_policy_only_after_a_recent_failure() -> None:
    async def scenario(engine: FakeEngine, monitor: RouterMonitor, restarter: ContainerRestarter) -> None:
        monitor.contact = cast(RouterInstance, object())
        sidecar = "cannot join network of a non running container: recent"
        for name, minutes, error, mode, network in (
            ("recent", 1, _PLUGIN_MISSING, "", "mine"),
            ("renamed", 1, _PLUGIN_MISSING, "", "mine"),
            ("old", 60, _PLUGIN_MISSING, "", "mine"),
            ("stopped", 1, "", "", "mine"),
            ("old-sidecar", 60, sidecar, "container:recent", "host"),
            ("sidecar", 1, sidecar, "container:recent", "host"),
        ):
            engine.add(
                name,
                is_running=False,
                error=error,
                addresses={network: ""},
                host_config={"NetworkMode": mode},
                finished_at=(datetime.now(UTC) - timedelta(minutes=minutes)).isoformat(),
            )
        engine.past_events = [
            {"Type": "container", "Action": action, "Actor": {"ID": container.id}, "timeNano": at * 1e9}
            for action, container, at in (
                ("start", engine.containers["old"], time.time() - 7200),
                ("rename", engine.containers["renamed"], time.time()),
            )
        ]
        engine.add("new", is_running=False, is_new=True, error=_PLUGIN_MISSING, addresses={"mine": ""})
        restarter.wake()
        await until(lambda: "sidecar" in running(engine))
        await asyncio.sleep(0.05)
        assert running(engine) == {"recent", "sidecar"}

    with_restarter(scenario)
