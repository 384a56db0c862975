"""The result of a command: text that is printed immediately, or one JSON document at the end.

Each run of a command has one Output, from `framework.output_options.get_output()`:

    output = get_output()
    output.notice("WARNING: ...")                # stderr; in JSON: "notices"
    output.show("a line")                        # stdout; nothing in JSON
    output.emit("Interfaces", {"interfaces": [...]}, text="7a:... 10.32.0.1/12\n")

A command that emits nothing gets the document {"kind": "Done", "data": {"command": "stop"}}. A command that
fails raises a WeaveError with a code; one that partly fails emits its result and calls `fail`. The document:

    {
      "apiVersion": "weave/v1",
      "kind": "Interfaces",        the type of data; "Error" if data is null
      "data": {"interfaces": []},
      "error": null,               or {"code": "router-absent", "message": "...", "hint": "..." or null}
      "notices": [],               warnings and notes that would go to stderr
      "noticeCodes": []            the kind of each notice
    }

stdout has exactly one document, even if the command fails; the exit status is the same as without JSON. Each
kind has a schema in docs/output-v1, and schemas only ever get additions.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final

from weave_cli.base.error_codes import NoticeCode
from weave_cli.base.errors import WeaveError
from weave_cli.base.escaping import redact_passwords
from weave_cli.cli.output import console

API_VERSION: Final = "weave/v1"

#: Kind of a document without data.
ERROR_KIND: Final = "Error"
#: Kind for commands that return nothing.
DONE_KIND: Final = "Done"

Data = Mapping[str, Any]


class Output:
    """Collects what one run of a command prints."""

    def __init__(self, *, is_json: bool = False) -> None:
        self.is_json = is_json
        self._kind = ERROR_KIND
        self._data: Data | None = None
        self._error: WeaveError | None = None
        self._notices: list[tuple[str, NoticeCode]] = []

    @property
    def has_result(self) -> bool:
        """Whether a result was emitted or a failure reported."""
        return self._data is not None or self._error is not None

    def show(self, line: str) -> None:
        """Print a line of text output immediately; does nothing with JSON."""
        if not self.is_json:
            console.show(line)

    def notice(self, line: str, code: NoticeCode = NoticeCode.NOTE) -> None:
        """Print a notice on stderr, or record it with its code for JSON."""
        if self.is_json:
            self._notices.append((redact_passwords(line), code))
        else:
            console.print_wrapped(line)

    def emit(self, kind: str, data: Data, *, text: str = "") -> None:
        """Set the result: print `text` verbatim, or record `data` for JSON."""
        if self.is_json:
            self._kind = kind
            self._data = data
        else:
            console.show_raw(text)

    def fail(self, error: WeaveError) -> None:
        """Report a failure. JSON has the first of several, next to any result already emitted."""
        if error is self._error:  # it was reported before a rollback
            return
        self._error = self._error or error
        if not self.is_json:
            console.print_error(error)

    def finish(self) -> None:
        """Write the JSON document, if JSON was requested and there is a result or an error."""
        if not (self.is_json and self.has_result):
            return
        import json  # imported late: only JSON output needs it

        document = {
            "apiVersion": API_VERSION,
            "kind": self._kind,
            "data": self._data,
            "error": None if self._error is None else describe_error(self._error),
            "notices": [text for text, _ in self._notices],
            "noticeCodes": [str(code) for _, code in self._notices],
        }
        console.show(json.dumps(document, indent=2))  # ASCII only, so it works in any locale


def describe_error(error: WeaveError) -> dict[str, str | None]:
    """Return the JSON form of an error."""
    return {"code": str(error.code), "message": error.message, "hint": error.hint}
