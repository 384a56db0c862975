"""The plugin waits for endpoints to be deleted only while Docker shuts down, and with a time limit."""

from __future__ import annotations

import asyncio
import shutil
import subprocess
from pathlib import Path

import pytest

from tests.fakes.virtual_time import VirtualTimeLoop
from weave_cli.plugin.journal import Journal
from weave_cli.plugin.shutdown import drain_endpoints, has_docker_started


@pytest.mark.parametrize(("is_ending", "limit_s"), [(False, 60.0), (True, 0.3)])
def test_drain_ends_if_docker_keeps_running_or_time_is_up(
    tmp_path: Path, is_ending: bool, limit_s: float
) -> None:
    journal = Journal(str(tmp_path / "plugin.db"))
    journal.save_endpoint("e", "n", "10.32.0.1/12")

    async def is_docker_ending() -> bool:
        return is_ending

    async def run() -> None:
        async with asyncio.timeout(20):
            await drain_endpoints(journal, is_docker_ending, is_docker_ending, limit_s=limit_s)

    asyncio.run(run())
    assert journal.list_endpoints(is_gone=False) == ["e"]
    journal.close()


def test_recently_started_docker_is_recognized(tmp_path: Path) -> None:
    program = tmp_path / "dockerd"
    shutil.copy("/bin/sleep", program)
    started = subprocess.Popen([str(program), "600"])
    recent, old = tmp_path / "shown" / str(started.pid), tmp_path / "old" / "7"
    recent.parent.mkdir()
    old.mkdir(parents=True)

    def is_new(processes: Path) -> bool:
        return asyncio.run(has_docker_started(within_s=60, processes=str(processes)))

    try:
        recent.symlink_to(f"/proc/{started.pid}")
        assert is_new(recent.parent)
        (old / "comm").write_text("dockerd\n")
        (old / "stat").write_text(f"7 (dockerd) S {'0 ' * 40}")
        assert not is_new(old.parent)
        (old / "comm").write_text("other\n")
        (old / "stat").write_text((recent / "stat").read_text().replace("(dockerd)", "(other)"))
        assert not is_new(old.parent)
        assert not is_new(tmp_path / "none")
    finally:
        started.kill()
        started.wait()


def test_drain_continues_while_endpoints_are_deleted(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    journal = Journal(str(tmp_path / "plugin.db"))
    for name in "abcd":
        journal.save_endpoint(name, "n", "10.32.0.1/12")
    monkeypatch.setattr("weave_cli.plugin.shutdown._select_in_containers", set)

    async def run() -> None:
        task = asyncio.create_task(
            drain_endpoints(journal, lambda: asyncio.sleep(0, True), lambda: asyncio.sleep(0, False))
        )
        for name in "abc":
            await asyncio.sleep(10)
            journal.mark_endpoint_gone(name)
        assert not task.done()
        await asyncio.wait_for(task, 20)

    with asyncio.Runner(loop_factory=lambda: VirtualTimeLoop(monkeypatch)) as runner:
        runner.run(run())
    journal.close()
