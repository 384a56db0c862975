"""`--watch` on a terminal: a page that fills the screen and is redrawn in place."""

from __future__ import annotations

import sys
import time
from collections.abc import Callable

from rich.console import Console
from rich.live import Live
from rich.text import Text

from weave_cli.base.durations import format_duration
from weave_cli.base.escaping import escape_terminal
from weave_cli.cli.output.console import show


def watch_in_place(read: Callable[[], str], title: str, every_s: float) -> None:
    """Redraw the page until an exception ends the loop, then print the last page in full."""
    console = Console(highlight=False, markup=False, emoji=False)
    page = read()
    try:
        with Live(console=console, screen=True, auto_refresh=False) as live:
            while True:
                head = (
                    f"{title}, every {format_duration(every_s)}, {time.strftime('%H:%M:%S')}. Ctrl-C quits."
                )
                live.update(_fit_to_screen(head, page, console), refresh=True)
                time.sleep(every_s)
                page = read()
    finally:
        show(page.removesuffix("\n"))
        sys.stdout.flush()


def _fit_to_screen(head: str, page: str, console: Console) -> Text:
    """Return the part of the page that fits the screen, with a count of the omitted lines."""
    lines: list[Text] = []
    for line in Text.from_ansi(escape_terminal(page.strip("\n"))).split(allow_blank=True):
        is_comment = line.plain.startswith("#")  # the rest of its command would run when it is pasted
        lines += line.wrap(
            console, console.width, overflow="ellipsis" if is_comment else None, no_wrap=is_comment
        )
    max_lines = max(1, console.height - 2)
    if len(lines) > max_lines:
        lines[max_lines - 1 :] = [
            Text(f"... {len(lines) - max_lines + 1} more lines; Ctrl-C shows all of them")
        ]
    text = Text("\n").join(lines)
    return Text.assemble((head, "dim"), "\n\n", text, no_wrap=True, overflow="crop")
