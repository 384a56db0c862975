"""Death at a chosen moment, and what the plugin makes of the call that Docker then repeats."""

from __future__ import annotations

import asyncio
import os
from collections.abc import Mapping
from pathlib import Path
from typing import Any

import pytest

from tests.unit.plugin.test_server import docker_request, exchange
from weave_cli.plugin.fault_injection import inject_fault
from weave_cli.plugin.server import DriverServer


def test_fault_fires_once_at_the_given_call_and_moment(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    path = tmp_path / "fault"
    ends: list[int] = []
    monkeypatch.setattr(os, "_exit", ends.append)
    monkeypatch.setenv("WEAVE_PLUGIN_FAULTS", str(path))
    inject_fault("A.Join", "after")  # there is no file
    path.write_text("A.Join after\n")
    inject_fault("A.Join", "before")
    inject_fault("A.Leave", "after")
    assert ends == [] and path.exists()
    for _ in range(2):
        inject_fault("A.Join", "after")
    assert ends == [137] and not path.exists()


def test_before_and_after_surround_the_call(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    happened: list[str] = []

    async def call(_body: Mapping[str, Any]) -> dict[str, Any]:
        happened.append("effect")
        return {}

    async def run() -> None:
        server = DriverServer(str(tmp_path / "d.sock"), {"A.Join": call})
        await server.start()
        try:
            assert await exchange(server.path, docker_request("/A.Join")) == [(200, b"{}\n")]
        finally:
            await server.stop()

    monkeypatch.setattr(
        "weave_cli.plugin.server.inject_fault", lambda name, moment: happened.append(f"{moment} {name}")
    )
    asyncio.run(run())
    assert happened == ["before A.Join", "effect", "after A.Join"]
