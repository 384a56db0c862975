from __future__ import annotations

import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Final

import pytest

from tests.fakes.reporter import FakeReporter
from weave_cli.base import lock
from weave_cli.base.error_codes import NoticeCode
from weave_cli.base.errors import HostError
from weave_cli.base.lock import find_holder, host_lock, owner_lock

_HOLD: Final = """
import sys
from pathlib import Path
from tests.fakes.reporter import FakeReporter
from weave_cli.base.lock import host_lock, owner_lock
path, owner = Path(sys.argv[1]), sys.argv[2]
lock = owner_lock(owner, FakeReporter(), path=path) if owner else host_lock(FakeReporter(), path=path)
with lock:
    print("held", flush=True)
    sys.stdin.read()
"""


@contextmanager
def held(path: Path, program: Path, owner: str = "") -> Iterator[subprocess.Popen[str]]:
    """Hold the lock in a process named `weave`, until the block ends or its stdin closes."""
    program.write_text(_HOLD)
    command = [sys.executable, str(program), str(path), owner, "--flag", "secret"]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as process:
        assert process.stdout is not None and process.stdin is not None
        assert process.stdout.readline() == "held\n"
        yield process
        process.stdin.close()


@pytest.fixture
def path(tmp_path: Path) -> Path:
    return tmp_path / "weave.lock"


@pytest.fixture
def program(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    monkeypatch.setenv("PYTHONPATH", str(Path(__file__).parents[3]))
    return tmp_path / "weave"


def test_lock_holder_is_named_without_its_arguments(path: Path, program: Path) -> None:
    with held(path, program) as process:
        assert find_holder(path, None) == f"'weave {path}' (pid {process.pid})"
        assert find_holder(path, 7) is None
    with host_lock(FakeReporter(), path=path) as has_waited:
        assert not has_waited
        assert find_holder(path, None) is None, "our own process is skipped"


def test_locks_are_listed_although_the_holder_closes_another_descriptor(path: Path) -> None:
    with Path(__file__).open() as earlier, host_lock(FakeReporter(), path=path):
        earlier.close()  # listing /proc/PID/fd briefly reuses this descriptor
        assert [fields[1] for fields in lock._list_locks(Path("/proc/self"), path)] == ["FLOCK"]


def test_waiting_names_the_lock_holder(path: Path, program: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(lock, "_NOTICE_AFTER_S", 0.0)
    for owner in ("", "4711"):
        with held(path, program, owner) as process:
            reporter = _ReleasingReporter(process)
            waiting = owner_lock(owner, reporter, path=path) if owner else host_lock(reporter, path=path)
            with waiting as has_waited:
                pass
            assert reporter.notices == [f"waiting for 'weave {path}' (pid {process.pid}) to finish"]
            assert has_waited or owner


@pytest.mark.parametrize("is_seen", [True, False])
def test_short_wait_gives_no_notice(
    path: Path, program: Path, is_seen: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    if not is_seen:
        monkeypatch.setattr(lock, "find_holder", lambda *_: None)
    with held(path, program) as process:
        reporter = _ReleasingReporter(process, at_progress=True)
        with host_lock(reporter, path=path) as has_waited:
            assert has_waited
    holder = f"'weave {path}' (pid {process.pid})" if is_seen else "another weave command"
    assert (reporter.steps, reporter.notices) == ([f"waiting for {holder} to finish"], [])


def test_owner_locks_are_independent(path: Path, program: Path) -> None:
    with held(path, program, "4711"):
        reporter = FakeReporter()
        with owner_lock("4712", reporter, path=path), host_lock(reporter, path=path) as has_waited:
            assert not has_waited
        assert reporter.notices == []


def test_lock_is_released_after_an_error(tmp_path: Path) -> None:
    reporter = FakeReporter()
    with pytest.raises(RuntimeError), host_lock(reporter, path=tmp_path / "lock"):
        raise RuntimeError
    with host_lock(reporter, path=tmp_path / "lock"):
        assert reporter.steps == []


def test_unopenable_lock_is_reported(tmp_path: Path) -> None:
    with (
        pytest.raises(HostError, match="no-folder"),
        host_lock(FakeReporter(), path=tmp_path / "no-folder/x"),
    ):
        pass


class _ReleasingReporter(FakeReporter):
    """Makes the holder exit as soon as a wait is reported."""

    def __init__(self, process: subprocess.Popen[str], *, at_progress: bool = False) -> None:
        super().__init__()
        self._process = process
        self._at_progress = at_progress

    def progress(self, text: str) -> None:
        super().progress(text)
        if self._at_progress:
            self._end()

    def notice(self, text: str, code: NoticeCode = NoticeCode.NOTE) -> None:
        super().notice(text, code)
        self._end()

    def _end(self) -> None:
        assert self._process.stdin is not None
        self._process.stdin.close()
