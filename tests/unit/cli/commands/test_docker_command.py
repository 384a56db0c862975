"""Tests with a shell script in place of the docker command."""

from __future__ import annotations

import os
import signal
import threading
import time
from pathlib import Path

import pytest

from tests.fakes.docker_engine import FakeEngine
from weave_cli.base import interrupts
from weave_cli.base.errors import DockerError
from weave_cli.base.interrupts import Interrupted
from weave_cli.cli.commands.docker_command import (
    DockerCommandError,
    new_run_label,
    removed_on_interrupt,
    run_detached,
)


@pytest.fixture
def docker(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """The path of the script, which is first on PATH."""
    path = tmp_path / "docker"
    path.touch(0o755)
    monkeypatch.setenv("PATH", f"{tmp_path}:{os.environ['PATH']}")
    return path


def test_docker_run_puts_our_options_first_and_returns_the_id(
    docker: Path, capfd: pytest.CaptureFixture[str]
) -> None:
    docker.write_text('#!/bin/sh\necho "$@" >&2\necho 4711\n')
    arguments = ["--name", "web", "busybox"]
    assert run_detached(arguments, label="works.weave.run=1", options=["-H", "tcp://10.0.0.1:2375"]) == "4711"
    assert capfd.readouterr().err.split() == [
        *("-H", "tcp://10.0.0.1:2375", "run", "--label=works.weave.run=1", "--detach", *arguments),
    ]


def test_exit_status_is_passed_on(docker: Path) -> None:
    docker.write_text("#!/bin/sh\nexit 125\n")
    with pytest.raises(DockerCommandError) as caught:
        run_detached(["busybox"], label="works.weave.run=1")
    assert caught.value.exit_status == 125


def test_missing_docker_command_is_reported(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("PATH", str(tmp_path))
    with pytest.raises(DockerError, match="cannot run docker"):
        run_detached(["busybox"], label="works.weave.run=1")


@pytest.mark.usefixtures("heard_signals")
def test_interrupt_stops_docker_and_removes_the_container(docker: Path, tmp_path: Path) -> None:
    docker.write_text(
        "#!/bin/sh\nfor word; do\n"
        f'case $word in --label=*) echo "${{word#--label=}}" >{tmp_path}/label;; esac\ndone\n'
        f"echo $$ >{tmp_path}/pid\nexec sleep 60\n"
    )
    engine = FakeEngine()
    container = engine.add_container("made")
    engine.add_container("other", labels={"works.weave.run": "another"})

    def interrupt() -> None:
        while not (tmp_path / "pid").exists() or not (tmp_path / "pid").read_text():
            time.sleep(0.01)
        key, _, value = (tmp_path / "label").read_text().strip().partition("=")
        container.labels[key] = value
        os.kill(os.getpid(), signal.SIGINT)

    thread = threading.Thread(target=interrupt)
    thread.start()
    label = new_run_label()
    with pytest.raises(Interrupted) as caught, removed_on_interrupt(engine.client, label):
        run_detached(["busybox"], label=label)
    assert caught.value.outcome == interrupts.UNDONE
    thread.join()
    assert list(engine.containers) == ["other"]
    with pytest.raises(ProcessLookupError):
        os.kill(int((tmp_path / "pid").read_text()), 0)
