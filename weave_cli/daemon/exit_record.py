"""The last log line of a daemon that exits with an error, from which `weave launch` reports the cause.

FATA: 2026/12/20 21:21:49.380032 exit: {"code": "usage", "message": "invalid port: 0", "hint": null}
"""

from __future__ import annotations

import json
import re
from collections.abc import Sequence
from contextlib import suppress
from typing import Final, NamedTuple

from weave_cli.base.errors import WeaveError
from weave_cli.base.escaping import escape_line

_RECORD: Final = re.compile(r"FATA: \S+ \S+ exit: (\{.*\})")


class ExitRecord(NamedTuple):
    message: str
    hint: str | None


def format_exit_record(error: WeaveError) -> str:
    """Return the text to log at level CRITICAL."""
    return f"exit: {json.dumps({'code': error.code, 'message': error.message, 'hint': error.hint})}"


def find_exit_record(lines: Sequence[str]) -> ExitRecord | None:
    """Return the latest record in a daemon's log; None if there is none, or if the daemon also crashed."""
    if any(line.startswith("Traceback") for line in lines):
        return None
    for match in filter(None, map(_RECORD.fullmatch, reversed(lines))):
        with suppress(ValueError, KeyError):
            record = json.loads(match[1])
            return ExitRecord(_escape(record["message"]), record["hint"] and _escape(record["hint"]))
    return None


def _escape(text: str) -> str:
    return "\n".join(map(escape_line, text.split("\n")))
