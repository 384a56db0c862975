"""Plugin and proxy appear in the router's report, where programs written for Weave Net 2 expect them."""

from __future__ import annotations

import asyncio
from pathlib import Path
from typing import Any

from tests.fakes.real_router import ApiRouter, running
from tests.fakes.until import until
from weave_cli.base.escaping import escape_line
from weave_cli.daemon.supervision import supervise
from weave_cli.daemon.tasks import cancel
from weave_cli.router_api.presence import keep_daemon_registered, report_failing_tasks

PLUGIN = [
    ("socket", "/run/docker/plugins/weave.sock"),
    ("driver", "weave"),
    ("mesh-socket", "/run/docker/plugins/weavemesh.sock"),
    ("mesh-driver", "weavemesh"),
]
PROXY = [("address", "tcp://0.0.0.0:12375"), ("address", "unix:///var/run/weave/weave.sock")]


async def test_report_has_plugin_and_proxy_as_long_as_they_run(tmp_path: Path, monkeypatch) -> None:
    # If the shutdown waited for the proxy's open registration, the test would hang.
    monkeypatch.setattr("weave_cli.router.http.server._SHUTDOWN_TIMEOUT_S", 3600)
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
        tasks = [
            asyncio.create_task(keep_daemon_registered(address, name, details))
            for name, details in (("plugin", PLUGIN), ("proxy", PROXY))
        ]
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


async def test_report_lists_the_failing_tasks_of_all_daemons(tmp_path, quick_restarts, monkeypatch):
    """Router and plugin share this process, so each of them has the task."""
    monkeypatch.setattr("weave_cli.router_api.presence._REPORT_INTERVAL_S", 0.01)

    async def fail():
        raise OSError("a\x1b[2J\nb")

    router = ApiRouter(tmp_path / "weave.db")
    async with running(router) as request:

        async def wait_for(*daemons):
            expected = [{"Daemon": name, "Task": "work", "Error": error} for name in daemons]
            while True:
                response = await request("GET", "/report", headers={"Accept": "application/json"})
                if (await response.json()).get("FailingTasks", []) == expected:
                    return
                await asyncio.sleep(0.01)

        error = escape_line("OSError: a\x1b[2J\nb")
        address = f"127.0.0.1:{router.server.port}"
        reporting = asyncio.create_task(report_failing_tasks(address, "plugin"))
        registration = asyncio.create_task(keep_daemon_registered(address, "plugin", PLUGIN))
        failing = supervise("work", fail)
        await wait_for("router", "plugin")
        await cancel(failing)
        await wait_for()
        failing = supervise("work", fail)
        await wait_for("router", "plugin")
        await cancel(registration)
        await wait_for("router")
        await cancel(failing, reporting)
