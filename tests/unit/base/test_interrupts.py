from __future__ import annotations

import signal

import pytest

from weave_cli.base import interrupts
from weave_cli.base.interrupts import (
    FINISHED,
    INCOMPLETE,
    NOTHING,
    UNDONE,
    Interrupted,
    undoing,
    uninterruptible,
)


class Clock:
    """Replaces the steady clock."""

    def __init__(self) -> None:
        self.now = 100.0

    def __call__(self) -> float:
        return self.now


@pytest.fixture(autouse=True)
def clock(heard_signals: None, monkeypatch: pytest.MonkeyPatch) -> Clock:
    clock = Clock()
    monkeypatch.setattr("weave_cli.base.interrupts.read_steady", clock)
    return clock


def interrupt(number: signal.Signals = signal.SIGINT) -> None:
    signal.raise_signal(number)


def test_signal_interrupts_immediately_by_default() -> None:
    for number, status in ((signal.SIGINT, 130), (signal.SIGTERM, 143), (signal.SIGHUP, 129)):
        interrupts.listen()
        with pytest.raises(Interrupted) as caught:
            interrupt(number)
        assert (caught.value.status, caught.value.outcome) == (status, NOTHING)


def test_uninterruptible_step_completes_first() -> None:
    done = []
    with pytest.raises(Interrupted) as caught, uninterruptible(FINISHED):
        interrupt(signal.SIGTERM)
        with uninterruptible():
            done.append("inner")
        done.append("outer")
    assert (done, caught.value.status, caught.value.outcome) == (["inner", "outer"], 143, FINISHED)


def test_signal_after_a_step_reports_its_outcome() -> None:
    with uninterruptible(FINISHED):
        pass
    with pytest.raises(Interrupted) as caught:
        interrupt()
    assert caught.value.outcome == FINISHED


def test_error_in_a_step_takes_precedence_over_a_signal() -> None:
    with pytest.raises(ZeroDivisionError), uninterruptible():
        interrupt()
        raise ZeroDivisionError


def test_rollback_completes_and_is_reported() -> None:
    done = []
    with pytest.raises(Interrupted) as caught:
        try:
            interrupt()
        except Interrupted as error:
            with undoing(error):
                interrupt()
                with uninterruptible():
                    done.append("undone")
            raise
    assert (done, caught.value.outcome) == (["undone"], UNDONE)


def test_signal_during_rollback_does_not_replace_the_error(clock: Clock) -> None:
    with pytest.raises(ZeroDivisionError):
        try:
            raise ZeroDivisionError
        except ZeroDivisionError as error:
            with undoing(error):
                interrupt()
            raise


def test_later_signal_interrupts_an_uninterruptible_step(clock: Clock) -> None:
    done = []
    with pytest.raises(Interrupted) as caught, uninterruptible(FINISHED):
        interrupt()
        clock.now += 0.9
        interrupt()
        done.append("second signal ignored")
        clock.now += 0.2
        interrupt()
        done.append("not reached")
    assert (done, caught.value.outcome) == (["second signal ignored"], INCOMPLETE)


def test_signal_after_finish_reports_completion() -> None:
    interrupts.finish()
    with pytest.raises(Interrupted) as caught:
        interrupt()
    assert caught.value.outcome == FINISHED


def test_ignored_signal_stays_ignored() -> None:
    signal.signal(signal.SIGHUP, signal.SIG_IGN)
    interrupts.listen()
    interrupt(signal.SIGHUP)


def test_ignore_signals_ignores_all_signals() -> None:
    interrupts.ignore_signals()
    for number in interrupts.SIGNALS:
        interrupt(number)
