"""Console output: results on stdout, everything else on stderr."""

from __future__ import annotations

import sys
from collections.abc import Sequence
from contextlib import suppress
from typing import Final

from weave_cli.base.errors import REPORT_BUG_HINT, HostError, WeaveError
from weave_cli.base.escaping import escape_terminal, redact_passwords
from weave_cli.base.settings import wants_colour

BUG_HINT: Final = f"This is a bug in weave. {REPORT_BUG_HINT} WEAVE_DEBUG=1 shows a traceback."


def show(text: str) -> None:
    """Print a line on stdout."""
    sys.stdout.write(f"{escape_terminal(text)}\n")


def show_raw(text: str) -> None:
    """Print text on stdout without adding a newline."""
    sys.stdout.write(escape_terminal(text))


def write_file(path: str, content: bytes) -> None:
    """Write a result to a file that the user named."""
    try:
        with open(path, "wb") as file:
            file.write(content)
    except OSError as error:
        raise HostError(
            f"cannot write {path}: {error.strerror}", hint="Choose another file, or - for stdout."
        ) from error


def print_stderr(text: str) -> None:
    """Print a line on stderr. A closed terminal must not abort the operation, or its rollback."""
    with suppress(OSError):
        sys.stderr.write(f"{escape_terminal(redact_passwords(text))}\n")


def print_wrapped(text: str) -> None:
    """Print a message on stderr, word-wrapped on a terminal."""
    if sys.stderr.isatty():
        from weave_cli.cli.output.wrapping import wrap_message  # would slow down completion

        text = wrap_message(text)
    print_stderr(text)


def print_error(error: WeaveError) -> None:
    """Print an error's message and hint. In a pipe, the message has no prefix, because scripts match it."""
    is_marked = sys.stderr.isatty() and not error.message.lower().startswith("error")
    print_wrapped(f"Error: {error.message}" if is_marked else error.message)
    if error.hint:
        print_wrapped(error.hint)


def print_bug(error: BaseException, *, wants_trace: bool) -> None:
    """Print an unexpected exception: one line and a hint, or the whole traceback."""
    if wants_trace:
        import traceback  # slow to import

        print_stderr("".join(traceback.format_exception(error)).rstrip())
        return
    print_wrapped(describe_bug(error))
    print_stderr(BUG_HINT)


def describe_bug(error: BaseException) -> str:
    """Describe an unexpected exception in one line."""
    reason = str(error).strip().partition("\n")[0]
    return f"unexpected {type(error).__name__}{': ' + reason if reason else ''}"


def has_colour() -> bool:
    """Whether stdout is a terminal on which the user wants colours."""
    return sys.stdout.isatty() and wants_colour()


def paint(text: str, style: str) -> str:
    """Apply a style of `rendering` to a part of a line, if stdout has colours."""
    if not has_colour():
        return text
    from weave_cli.cli.output.rendering import render, styled  # pipes and help need no rich

    return "".join(render(styled(text, style), colour=True))


def format_list(header: Sequence[str], rows: Sequence[Sequence[str]]) -> str:
    """Format a table for a terminal, in the style of the docker command. A pipe gets only the rows."""
    if not sys.stdout.isatty():
        return "".join(f"{' '.join(row)}\n" for row in rows)
    from weave_cli.cli.output.rendering import make_table, render  # pipes and help need no rich

    table = make_table([header, *([cell or "-" for cell in row] for row in rows)], gap=3)
    return "".join(f"{line}\n" for line in render(table))
