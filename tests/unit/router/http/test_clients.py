"""Plugin and proxy appear in the router's report, where programs written for Weave Net 2 expect them."""

from __future__ import annotations

import asyncio
import os
from pathlib import Path
from typing import Any

import pytest

from tests.fakes.real_router import ApiRouter, running
from tests.fakes.until import until
from weave_cli.base.constants import HTTP_ADDRESS
from weave_cli.base.control_socket import ROUTER_DIRECTORY
from weave_cli.base.escaping import escape_line
from weave_cli.base.settings import HOST_ROOT
from weave_cli.daemon.supervision import supervise
from weave_cli.daemon.tasks import cancel
from weave_cli.registrar.router_monitor import RouterMonitor
from weave_cli.router.http import clients, server
from weave_cli.router_api import endpoints, health_writer
from weave_cli.router_api.aio import AsyncRouterClient
from weave_cli.router_api.health_file import health_file

PLUGIN = [
    ("socket", "/run/docker/plugins/weave.sock"),
    ("driver", "weave"),
    ("mesh-socket", "/run/docker/plugins/weavemesh.sock"),
    ("mesh-driver", "weavemesh"),
]
PROXY = [("address", "tcp://0.0.0.0:12375"), ("address", "unix:///var/run/weave/weave.sock")]


def register(address, daemon, details=()):
    return asyncio.create_task(RouterMonitor(AsyncRouterClient(address)).run(daemon, details))


async def wait_for_field(request, key, expected):
    for _ in range(1000):
        report = await (await request("GET", "/report", headers={"Accept": "application/json"})).json()
        if report.get(key) == expected:
            return
        await asyncio.sleep(0.01)
    raise AssertionError(report.get(key))


@pytest.fixture
def path(tmp_path, monkeypatch):
    """The plugin's health file."""
    monkeypatch.setenv(HOST_ROOT, str(tmp_path))
    monkeypatch.setattr(health_writer, "_INTERVAL_S", 0.01)
    monkeypatch.setattr(clients, "_REGISTRATION_S", 0)
    (tmp_path / ROUTER_DIRECTORY[1:]).mkdir(parents=True)
    return health_file("plugin", HTTP_ADDRESS, tmp_path)


async def test_report_has_plugin_and_proxy_as_long_as_they_run(tmp_path: Path, monkeypatch) -> None:
    # If the shutdown waited for the proxy's open registration, the test would hang.
    monkeypatch.setattr(server, "_SHUTDOWN_TIMEOUT_S", 3600)
    router = ApiRouter(tmp_path / "weave.db")
    async with running(router) as request:

        async def read_report() -> Any:
            return await (await request("GET", "/report", headers={"Accept": "application/json"})).json()

        async def render(template: str) -> str:
            return await (await request("GET", "/report", params={"format": template})).text()

        async def wait_for(*running: str) -> Any:
            for _ in range(1000):
                report = await read_report()
                if {"Plugin", "Proxy"} & report.keys() == set(running):
                    return report
                await asyncio.sleep(0.01)
            raise AssertionError(report)

        assert {"Plugin", "Proxy"}.isdisjoint(await read_report())
        assert await render("{{json .Proxy}}") == "null"
        assert (await request("GET", "/proxyaddrs")).status == 404
        address = f"127.0.0.1:{router.server.port}"
        tasks = [register(address, "plugin", PLUGIN), register(address, "proxy", PROXY)]
        report = await wait_for("Plugin", "Proxy")
        assert report["Proxy"] == {"Addresses": [address for _, address in PROXY]}
        assert report["Plugin"] == {
            "Config": {
                "Socket": "/run/docker/plugins/weave.sock",
                "MeshSocket": "/run/docker/plugins/weavemesh.sock",
                "Enable": True,
                "EnableV2": False,
                "EnableV2Multicast": False,
                "DNS": True,
                "DefaultSubnet": "10.32.0.0/12",
                "ProcPath": "",
            },
            "DriverName": "weave",
            "MeshDriverName": "weavemesh",
        }
        assert await render("{{.Plugin.DriverName}}") == "weave"
        assert await (await request("GET", "/proxyaddrs")).text() == "".join(
            f"{address}\n" for _, address in PROXY
        )
        assert (await request("PUT", "/daemon/other")).status == 404
        tasks[0].cancel()
        await wait_for("Proxy")
    tasks[1].cancel()
    await until(lambda: all(task.done() for task in tasks))


async def test_a_daemon_that_knows_another_instance_is_told_at_once(tmp_path):
    router = ApiRouter(tmp_path / "weave.db")
    async with running(router), AsyncRouterClient(f"127.0.0.1:{router.server.port}") as client:
        assert await client.send(endpoints.register_daemon(endpoints.UNLISTED_DAEMON, (), "previous"))


async def test_report_lists_the_failing_tasks_of_all_daemons(tmp_path, path, quick_restarts):
    """Router and plugin share this process, so each of them has the task."""

    async def fail():
        raise OSError("a\x1b[2J\nb")

    router = ApiRouter(tmp_path / "weave.db")
    async with running(router) as request:

        async def wait_for(*daemons):
            expected = [{"Daemon": name, "Task": "work", "Error": error} for name in daemons]
            await wait_for_field(request, "FailingTasks", expected or None)

        error = escape_line("OSError: a\x1b[2J\nb")
        writing = health_writer.HealthWriter(path).start()
        registration = register(f"127.0.0.1:{router.server.port}", "plugin", PLUGIN)
        failing = supervise("work", fail)
        await wait_for("router", "plugin")
        await cancel(failing)
        await wait_for()
        failing = supervise("work", fail)
        await wait_for("router", "plugin")
        await cancel(registration)
        await wait_for("router")
        await cancel(failing, writing)


@pytest.mark.parametrize("content", [b"", b"[", b'{"FailingTasks": 1}'])
async def test_a_file_without_content_shows_a_daemon_that_is_missing_or_hangs(tmp_path, path, content):
    path.write_bytes(content)
    router = ApiRouter(tmp_path / "weave.db")
    async with running(router) as request:
        await wait_for_field(request, "MissingDaemons", ["plugin"])
        registration = register(f"127.0.0.1:{router.server.port}", "plugin", PLUGIN)
        await wait_for_field(request, "MissingDaemons", None)
        os.utime(path, (0, 0))
        await wait_for_field(request, "HangingDaemons", ["plugin"])
        writing = health_writer.HealthWriter(path).start()
        await wait_for_field(request, "HangingDaemons", None)
        os.utime(path, (0, 0))
        await wait_for_field(request, "HangingDaemons", None)
        await cancel(registration, writing)


async def test_a_removed_health_file_returns_with_its_content(path):
    writer = health_writer.HealthWriter(path)
    writing = writer.start()
    writer.set_problems({"WaitingContainers": ["db"]})
    content = path.read_bytes()
    path.unlink()
    await until(path.exists)
    await cancel(writing)
    assert b'"db"' in content and path.read_bytes() == content


async def test_a_link_in_place_of_the_health_file_is_not_followed(tmp_path, path):
    other = tmp_path / "other"
    other.write_text("kept")
    os.utime(other, (0, 0))
    path.symlink_to(other)
    await cancel(health_writer.HealthWriter(path).start())
    assert (other.read_text(), other.stat().st_mtime) == ("kept", 0)
