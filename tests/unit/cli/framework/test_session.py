from __future__ import annotations

import os
import platform
import signal
from collections.abc import Iterator
from contextlib import contextmanager

import pytest

from weave_cli.base import interrupts
from weave_cli.base.errors import HostError
from weave_cli.cli.framework import session

pytestmark = pytest.mark.usefixtures("heard_signals")


@pytest.fixture
def steps(monkeypatch: pytest.MonkeyPatch) -> list[str]:
    """Records the order of the session's steps."""
    steps: list[str] = []

    @contextmanager
    def host_lock(_: object) -> Iterator[None]:
        steps.append("locked")
        try:
            yield
        finally:
            steps.append("unlocked")

    monkeypatch.setattr(os, "geteuid", lambda: 0)
    monkeypatch.setattr(session, "host_lock", host_lock)
    monkeypatch.setattr(session, "open_docker", lambda _: steps.append("docker"))
    return steps


def test_session_holds_the_host_lock(steps: list[str]) -> None:
    with session.exclusive_session():
        steps.append("work")
    assert steps == ["locked", "docker", "work", "unlocked"]


def test_root_is_checked_first(steps: list[str], monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(os, "geteuid", lambda: 1000)
    with pytest.raises(HostError, match="root") as caught, session.exclusive_session():
        pass
    assert "sudo" in (caught.value.hint or "")
    assert steps == []


def test_other_operating_systems_are_refused(steps: list[str], monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(platform, "system", lambda: "Darwin")
    with pytest.raises(HostError, match="Darwin"), session.exclusive_session():
        pass
    assert steps == []


def test_old_kernel_is_only_a_warning(
    steps: list[str], monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setattr(platform, "release", lambda: "3.10.0-1160.el7")
    with session.exclusive_session():
        pass
    assert "3.10.0-1160.el7" in capsys.readouterr().err
    assert "docker" in steps


@pytest.mark.parametrize("number", interrupts.SIGNALS)
def test_sigterm_runs_the_cleanup(steps: list[str], number: signal.Signals) -> None:
    with pytest.raises(interrupts.Interrupted) as caught, session.exclusive_session():
        signal.raise_signal(number)
    assert (caught.value.status, caught.value.outcome) == (128 + number, interrupts.NOTHING)
    assert steps[-1] == "unlocked"


def test_nohup_keeps_the_command_running(steps: list[str]) -> None:
    signal.signal(signal.SIGHUP, signal.SIG_IGN)
    with session.exclusive_session():
        signal.raise_signal(signal.SIGHUP)
        steps.append("work")
    assert steps[-2:] == ["work", "unlocked"]
