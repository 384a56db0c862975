"""`--watch`: prints a page again and again, in place on a terminal, one after the other elsewhere."""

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
    """Print what `read` returns until Ctrl-C; exceptions of `read` end it as well.

    On a terminal the page fills the screen, and the last one stays when it ends.
    """
    # These raise SystemExit, so that `finally` blocks restore the terminal.
    before = {number: signal.signal(number, _exit) for number in (signal.SIGTERM, signal.SIGHUP)}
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
        for number, handler in before.items():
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
                head = f"{title}, every {format_duration(every_s)}, {time.strftime('%H:%M:%S')}. Ctrl-C ends."
                live.update(_fitted(head, page, console.size.height), refresh=True)
                time.sleep(every_s)
                page = read()
    finally:
        sys.stdout.write(page if page.endswith("\n") else f"{page}\n")
        sys.stdout.flush()


def _fitted(head: str, page: str, height: int) -> Text:
    """The part that fits the screen, and how many lines are left out."""
    from rich.text import Text

    lines = page.strip("\n").splitlines()
    room = max(1, height - 2)
    if len(lines) > room:
        lines[room - 1 :] = [f"... {len(lines) - room + 1} more lines; Ctrl-C shows all of them"]
    text = Text.from_ansi("\n".join(lines))
    text.no_wrap = True
    text.overflow = "crop"
    return Text.assemble((head, "dim"), "\n\n", text, no_wrap=True, overflow="crop")
