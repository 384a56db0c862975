"""Prints to the console: answers on stdout, everything else on stderr."""

from __future__ import annotations

import sys
from collections.abc import Callable
from typing import Final

from weave_cli.base.errors import HostError, WeaveError
from weave_cli.base.escaping import escape_terminal, redact_passwords
from weave_cli.base.settings import wants_colour

DEFECT_HINT: Final = "This is a defect of weave. WEAVE_DEBUG=1 shows where it happened."


def show(text: str) -> None:
    """Print a line of the answer."""
    sys.stdout.write(f"{escape_terminal(text)}\n")


def show_raw(text: str) -> None:
    """Print part of the answer without adding a line break."""
    sys.stdout.write(escape_terminal(text))


def write_file(path: str, content: bytes) -> None:
    """Write the answer to a file that the user named."""
    try:
        with open(path, "wb") as file:
            file.write(content)
    except OSError as error:
        raise HostError(
            f"cannot write {path}: {error.strerror}", hint="Name another file, or - for stdout."
        ) from error


def tell(text: str) -> None:
    """Print a line on stderr."""
    sys.stderr.write(f"{escape_terminal(redact_passwords(text))}\n")


def tell_wrapped(text: str) -> None:
    """Print sentences on stderr; on a terminal, lines break between words."""
    if sys.stderr.isatty():
        from weave_cli.cli.output.wrapping import wrap_message

        text = wrap_message(escape_terminal(redact_passwords(text)))
    tell(text)


def tell_problem(problem: WeaveError) -> None:
    """Print what failed, then what to do about it."""
    tell_wrapped(problem.message)
    if problem.hint:
        tell_wrapped(problem.hint)


def tell_defect(defect: BaseException, *, wants_trace: bool) -> None:
    """Print an unexpected error: one line and how to learn more, or the whole traceback."""
    if wants_trace:
        import traceback  # slow to import

        tell("".join(traceback.format_exception(defect)).rstrip())
        return
    tell_wrapped(describe_defect(defect))
    tell(DEFECT_HINT)


def describe_defect(defect: BaseException) -> str:
    """That line."""
    reason = str(defect).strip().partition("\n")[0]
    return f"unexpected {type(defect).__name__}{': ' + reason if reason else ''}"


def choose_paint() -> Callable[[str, str], str]:
    """The `drawing.Colorize` for stdout."""
    from weave_cli.cli.output.drawing import colorize, plain

    return colorize if sys.stdout.isatty() and wants_colour() else plain
