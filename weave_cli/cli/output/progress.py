"""A progress line on stderr, shown only on a terminal."""

from __future__ import annotations

import sys
from collections.abc import Callable
from contextlib import suppress
from typing import TYPE_CHECKING

from weave_cli.base.error_codes import NoticeCode
from weave_cli.cli.output.console import print_wrapped

if TYPE_CHECKING:
    from rich.status import Status


class Progress:
    """Shows the progress and notices of a command on stderr.

    Implements `base.reporter.Reporter`. As a context manager, it clears the line on exit.
    """

    def __init__(self, on_notice: Callable[[str, NoticeCode], None] | None = None) -> None:
        """Create a reporter whose notices go to `on_notice`, by default to stderr."""
        self._on_notice = on_notice or (lambda text, _code: print_wrapped(text))
        self._is_terminal = sys.stderr.isatty()
        self._status: Status | None = None

    def __enter__(self) -> Progress:
        return self

    def __exit__(self, *_: object) -> None:
        self.clear()

    def progress(self, text: str) -> None:
        """Replace the text of the progress line."""
        if not self._is_terminal:
            return
        from weave_cli.cli.output.rendering import start_spinner, styled  # pipes and help need no rich

        with suppress(OSError):  # the terminal was closed
            if self._status is None:
                self._status = start_spinner()
            self._status.update(styled(f"{text} ..."))

    def notice(self, text: str, code: NoticeCode = NoticeCode.NOTE) -> None:
        """Print a permanent line, with or without a terminal."""
        self.clear()
        self._on_notice(text, code)

    def clear(self) -> None:
        """Remove the progress line."""
        if self._status is not None:
            with suppress(OSError):
                self._status.stop()
            self._status = None
