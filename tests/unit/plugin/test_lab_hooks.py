"""The hooks with which lab tests kill the plugin: they must keep fitting the plugin's code."""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path

import pytest

from tests.lab.helpers.fault_hooks import sitecustomize


async def test_fault_fires_once_at_the_given_call_and_moment(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    path = tmp_path / "fault"
    events: list[object] = []
    monkeypatch.setattr(os, "_exit", events.append)

    async def call(_body: object) -> str:
        events.append("effect")
        return "reply"

    async def run(name: str) -> list[object]:
        events.clear()
        assert await sitecustomize.with_faults(str(path), name, call)({}) == "reply"
        return events

    assert await run("A.Join") == ["effect"]
    for moment, expected in (("before", [137, "effect"]), ("after", ["effect", 137])):
        path.write_text(f"A.Join {moment}\n")
        assert await run("A.Leave") == ["effect"] and path.exists()
        assert await run("A.Join") == expected and not path.exists()
        assert await run("A.Join") == ["effect"]


def test_wiring_is_patched_when_it_is_imported() -> None:
    program = (
        "import sys; assert 'asyncio' not in sys.modules; from weave_cli.plugin import wiring;"
        "print(wiring.RECONCILE_INTERVAL_S, wiring.DriverServer.__module__)"
    )
    environment = {
        "PYTHONPATH": str(Path(sitecustomize.__file__).parent),
        "LAB_RECONCILE_INTERVAL_S": "2",
        "LAB_FAULT_FILE": "/nonexistent",
    }
    output = subprocess.check_output([sys.executable, "-c", program], env=os.environ | environment, text=True)
    assert output.split() == ["2.0", "sitecustomize"]
