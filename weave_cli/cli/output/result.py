"""The answer of a command: text for people at once, or one JSON document for programs at the end.

Each run of a command has one Output, which it gets with `commands.output_options.get_output()`:

    output = get_output()
    output.tell("WARNING: ...")                  # stderr; in JSON: "notices"
    output.show("a line")                        # stdout; nothing in JSON
    output.answer("Interfaces", {"interfaces": [...]}, text="7a:... 10.32.0.1/12\n")

A command without an answer needs none of this: its JSON
document is {"kind": "Done", "data": {"command": "stop"}}. A command that fails raises a WeaveError with a
code; one that fails in part gives its answer and calls `fail`. The document:

    {
      "apiVersion": "weave/v1",
      "kind": "Interfaces",        what data is; "Error" if data is null
      "data": {"interfaces": []},
      "error": null,               or {"code": "router-absent", "message": "...", "hint": "..." or null}
      "notices": [],               what people read on stderr although the command succeeds
      "noticeCodes": []            the kind of each notice
    }

stdout has exactly one such document, also when the command fails; the exit status is the same as without
JSON. Each kind has a schema in docs/output-v1, which only ever gets additions.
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
        self._problem: WeaveError | None = None
        self._notices: list[tuple[str, NoticeCode]] = []

    @property
    def has_answer(self) -> bool:
        """Whether there is an answer or a failure."""
        return self._data is not None or self._problem is not None

    def show(self, line: str) -> None:
        """Print a line of the answer at once; nothing with JSON."""
        if not self.is_json:
            console.show(line)

    def tell(self, line: str, code: NoticeCode = NoticeCode.NOTE) -> None:
        """Print a notice on stderr; code is for programs."""
        if self.is_json:
            self._notices.append((redact_passwords(line), code))
        else:
            console.tell_wrapped(line)

    def answer(self, kind: str, data: Data, *, text: str = "") -> None:
        """The answer: text is printed as it is, data is for JSON."""
        if self.is_json:
            self._kind, self._data = kind, data
        else:
            console.show_raw(text)

    def fail(self, problem: WeaveError) -> None:
        """Report a failure; of several, the first one counts. An answer that was given stays."""
        self._problem = self._problem or problem
        if not self.is_json:
            console.tell_problem(problem)

    def finish(self) -> None:
        """Write the JSON document, if one is wanted and there is something to say."""
        if not (self.is_json and self.has_answer):
            return
        import json  # imported late: only JSON output needs it

        document = {
            "apiVersion": API_VERSION,
            "kind": self._kind,
            "data": self._data,
            "error": None if self._problem is None else describe_problem(self._problem),
            "notices": [text for text, _ in self._notices],
            "noticeCodes": [str(code) for _, code in self._notices],
        }
        console.show(json.dumps(document, indent=2))  # in ASCII, which survives every locale


def describe_problem(problem: WeaveError) -> dict[str, str | None]:
    """An error as programs read it."""
    return {"code": str(problem.code), "message": problem.message, "hint": problem.hint}
