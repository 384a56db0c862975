"""`--watch`: prints a page repeatedly, in place on a terminal and sequentially otherwise."""

from __future__ import annotations

import signal
import sys
import time
from collections.abc import Callable
from typing import TYPE_CHECKING, NoReturn

from weave_cli.base.durations import format_duration
from weave_cli.cli.output.console import show

if TYPE_CHECKING:
    from rich.text import Text


def watch_page(read: Callable[[], str], *, title: str, every_s: float) -> None:
    """Print what `read` returns until Ctrl-C, or until `read` raises.

    On a terminal the page fills the screen, and the last one stays visible afterwards.
    """
    # These raise SystemExit, so that `finally` blocks restore the terminal.
    previous = {number: signal.signal(number, _exit) for number in (signal.SIGTERM, signal.SIGHUP)}
    try:
        if sys.stdout.isatty():
            _watch_in_place(read, title, every_s)
        else:
            while True:
                show(f"# {time.strftime('%Y-%m-%d %H:%M:%S')}")
                show(read().rstrip("\n"))
                sys.stdout.flush()
                time.sleep(every_s)
    except KeyboardInterrupt:
        pass
    finally:
        for number, handler in previous.items():
            signal.signal(number, signal.SIG_DFL if handler is None else handler)


def _exit(number: int, _: object) -> NoReturn:
    raise SystemExit(128 + number)


def _watch_in_place(read: Callable[[], str], title: str, every_s: float) -> None:
    from rich.console import Console
    from rich.live import Live

    console = Console(highlight=False, markup=False, emoji=False)
    page = read()
    try:
        with Live(console=console, screen=True, auto_refresh=False) as live:
            while True:
                head = (
                    f"{title}, every {format_duration(every_s)}, {time.strftime('%H:%M:%S')}. Ctrl-C quits."
                )
                live.update(_fit_to_screen(head, page, console.size.height), refresh=True)
                time.sleep(every_s)
                page = read()
    finally:
        sys.stdout.write(page if page.endswith("\n") else f"{page}\n")
        sys.stdout.flush()


def _fit_to_screen(head: str, page: str, height: int) -> Text:
    """Return the part of the page that fits the screen, with a count of the omitted lines."""
    from rich.text import Text

    lines = page.strip("\n").splitlines()
    max_lines = max(1, height - 2)
    if len(lines) > max_lines:
        lines[max_lines - 1 :] = [f"... {len(lines) - max_lines + 1} more lines; Ctrl-C shows all of them"]
    text = Text.from_ansi("\n".join(lines))
    return Text.assemble((head, "dim"), "\n\n", text, no_wrap=True, overflow="crop")
