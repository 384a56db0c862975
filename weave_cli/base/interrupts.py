"""Signal handling for commands, and rollback of interrupted operations.

While a command is reading or waiting, SIGINT, SIGTERM or SIGHUP raises Interrupted immediately. Steps that
must not be left half done are `uninterruptible`: the signal is deferred until they end. The operation is then
rolled back (`undoing`) or, if that is impossible, completed. Interrupted records which, for the message.

A second signal within one second is ignored. A later one interrupts even an uninterruptible step.
"""

from __future__ import annotations

import signal
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from types import FrameType
from typing import Final

from weave_cli.base.clock import read_steady

SIGNALS: Final = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)

NOTHING: Final = "nothing was changed"
UNDONE: Final = "changes were rolled back"
FINISHED: Final = "the operation was completed first"
INCOMPLETE: Final = "the operation is incomplete; run the command again to finish it"

_DEBOUNCE_S: Final = 1.0


class Interrupted(BaseException):
    """The command was interrupted by a signal. `outcome` says what happened to its changes."""

    def __init__(self, number: int, outcome: str) -> None:
        super().__init__(number, outcome)
        self.number = number
        self.outcome = outcome

    @property
    def status(self) -> int:
        """The exit status that a shell reports for a process killed by this signal."""
        return 128 + self.number


class _State:
    """Process-wide state, because signal handlers are process-wide."""

    def __init__(self) -> None:
        self.depth = 0
        self.pending: int | None = None
        self.last_signal_at = float("-inf")
        self.outcome = NOTHING


_state = _State()


def listen() -> None:
    """Install the signal handlers. Signals that are ignored, for example by nohup, stay ignored."""
    global _state
    _state = _State()
    for number in SIGNALS:
        if signal.getsignal(number) is not signal.SIG_IGN:
            signal.signal(number, _on_signal)


def ignore_signals() -> None:
    """Ignore further signals, because the process is about to exit."""
    for number in SIGNALS:
        signal.signal(number, signal.SIG_IGN)


def finish() -> None:
    """Mark the command as complete, so that a later signal reports it as such."""
    _state.outcome = FINISHED


@contextmanager
def uninterruptible(outcome: str = NOTHING) -> Iterator[None]:
    """Defer signals until the block ends, then raise Interrupted with `outcome`.

    If the block raises, its exception takes precedence. Blocks may be nested; the outermost one decides.
    """
    _state.depth += 1
    try:
        yield
    except BaseException:
        _state.depth -= 1
        raise
    if _state.depth == 1:
        _state.outcome = outcome
        if _state.pending is not None:
            number = _state.pending
            _state.pending = None
            _state.depth = 0
            raise Interrupted(number, outcome)
    _state.depth -= 1


@contextmanager
def undoing(cause: BaseException) -> Iterator[None]:
    """Run a rollback after the exception `cause`. A first signal during the rollback is discarded."""
    _state.depth += 1
    try:
        yield
        if isinstance(cause, Interrupted):
            cause.outcome = UNDONE
    finally:
        _state.depth -= 1
        if _state.depth == 0:
            _state.pending = None


@contextmanager
def undone_by(undo: Callable[[], object]) -> Iterator[None]:
    """Call `undo` if the block fails or is interrupted."""
    try:
        yield
    except BaseException as error:
        with undoing(error):
            undo()
        raise


def _on_signal(number: int, _: FrameType | None) -> None:
    now = read_steady()
    if now - _state.last_signal_at < _DEBOUNCE_S:
        return
    is_first = _state.last_signal_at == float("-inf")
    _state.last_signal_at = now
    if _state.depth == 0:
        raise Interrupted(number, _state.outcome)
    if is_first:
        _state.pending = number
        return
    if number != signal.SIGHUP:  # a closed terminal is not a request to abort
        raise Interrupted(number, INCOMPLETE)
