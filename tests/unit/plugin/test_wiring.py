"""The interfaces and scope of each driver, depending on the engine's features."""

from __future__ import annotations

import asyncio
import http.client
import json
import socket
from pathlib import Path
from typing import Any

import pytest

from tests.fakes.docker_engine import FakeDocker, FakeEngine
from weave_cli.base.settings import read_settings
from weave_cli.plugin import wiring
from weave_cli.plugin.options import read_options
from weave_cli.plugin.wiring import Plugin
from weave_cli.router_api.report.leaks import KINDS

BOTH = ["NetworkDriver", "IpamDriver"]


def call(path: str, name: str) -> dict[str, Any]:
    connection = http.client.HTTPConnection("plugin")
    with socket.socket(socket.AF_UNIX) as sock:
        sock.settimeout(10)
        sock.connect(path)
        connection.sock = sock
        connection.request("POST", f"/{name}")
        reply: dict[str, Any] = json.loads(connection.getresponse().read())
        return reply


def make_plugin(directory: Path) -> Plugin:
    settings = read_settings({"WEAVE_HTTP_ADDR": "127.0.0.1:9"})
    return Plugin(read_options([f"--journal={directory}/plugin.db"], settings), settings, {})


def read_capabilities(docker: FakeDocker, tmp_path: Path, driver: str) -> Any:
    """The replies to Docker's first two calls."""

    async def run() -> Any:
        plugin, path = make_plugin(tmp_path), str(tmp_path / "d.sock")
        await plugin.open_driver(driver, path)
        try:
            activation = await asyncio.to_thread(call, path, "Plugin.Activate")
            capabilities = await asyncio.to_thread(call, path, "NetworkDriver.GetCapabilities")
            return activation["Implements"], capabilities["Scope"]
        finally:
            await plugin.close()

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(wiring, "AsyncDockerClient", lambda _settings: docker)
        return asyncio.run(run())


def test_swarm_driver_is_global_without_ipam(tmp_path: Path) -> None:
    assert read_capabilities(FakeDocker(FakeEngine()), tmp_path, "weave:swarm") == (
        ["NetworkDriver"],
        "global",
    )


def test_mesh_driver_is_local_with_ipam(tmp_path: Path) -> None:
    assert read_capabilities(FakeDocker(FakeEngine()), tmp_path, "weavemesh") == (BOTH, "local")


@pytest.mark.parametrize(
    ("info", "expected"),
    [
        ({"ClusterStore": "etcd://10.0.0.1:2379"}, (BOTH, "global")),
        ({"Swarm": {"LocalNodeState": "active"}}, (BOTH, "local")),
        ({}, (BOTH, "local")),
    ],
)
def test_weave_driver_is_global_only_with_a_cluster_store(
    tmp_path: Path, info: dict[str, Any], expected: tuple[list[str], str]
) -> None:
    engine = FakeEngine()
    engine.info = info
    assert read_capabilities(FakeDocker(engine), tmp_path, "weave") == expected


def test_recorded_scope_is_used_while_docker_is_down(tmp_path: Path) -> None:
    engine = FakeEngine()
    engine.info = {"ClusterStore": "etcd://10.0.0.1:2379"}
    docker = FakeDocker(engine)
    docker.is_away = True
    assert read_capabilities(docker, tmp_path, "weave") == (BOTH, "local")
    docker.is_away = False
    assert read_capabilities(docker, tmp_path, "weave") == (BOTH, "global")
    docker.is_away = True
    assert read_capabilities(docker, tmp_path, "weave") == (BOTH, "global")


def test_calls_without_body_are_refused_except_leaks(tmp_path: Path) -> None:
    async def run() -> tuple[dict[str, Any], ...]:
        plugin, path = make_plugin(tmp_path), str(tmp_path / "d.sock")
        await plugin.open_driver("weavemesh", path)
        try:
            names = ("IpamDriver.RequestPool", "NetworkDriver.DeleteEndpoint", "Weave.Leaks")
            return tuple([await asyncio.to_thread(call, path, name) for name in names])
        finally:
            await plugin.close()

    pool, deletion, leaks = asyncio.run(run())
    assert "Docker repeated it without parameters" in pool["Err"] and pool == deletion
    assert leaks["suspected"] == leaks["removed"] == dict.fromkeys(KINDS, 0)
