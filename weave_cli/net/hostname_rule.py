"""Derives hostnames from container names and labels. No I/O.

Patterns and replacements have the syntax of Go's regular expressions (RE2), which differs a little from
Python's, as does the treatment of empty matches.
"""

from __future__ import annotations

import re
from typing import Final

from weave_cli.base.errors import UsageError

#: The kernel's limit.
MAX_HOSTNAME_LENGTH: Final = 64

_CLASSES: Final = {
    "alnum": "0-9A-Za-z",
    "alpha": "A-Za-z",
    "ascii": r"\x00-\x7F",
    "blank": r"\t ",
    "cntrl": r"\x00-\x1F\x7F",
    "digit": "0-9",
    "graph": "!-~",
    "lower": "a-z",
    "print": " -~",
    "punct": r"!-/:-@\[-`{-~",
    "space": r"\t\n\v\f\r ",
    "upper": "A-Z",
    "word": "0-9A-Za-z_",
    "xdigit": "0-9A-Fa-f",
}
_CLASS = re.compile(r"\[:(\^?)(\w+):\]")
#: Quoted text and escapes, which are kept together, and named groups.
_TOKEN = re.compile(r"\\Q(?P<quoted>.*?)(?:\\E|\Z)|\\(?P<escaped>.)|(?P<named>\(\?<(?=[A-Za-z_]))", re.DOTALL)
_REFERENCE = re.compile(r"\$(?:(\$)|\{(\w+)\}|(\w+))", re.ASCII)


class HostnameRule:
    """Derives hostnames according to `--hostname-match` and `--hostname-replacement`."""

    def __init__(self, pattern: str, replacement: str) -> None:
        """Compile the pattern. Raises UsageError for an invalid pattern."""
        try:
            self._pattern = re.compile(_translate(pattern), re.ASCII)
        except (re.error, KeyError, OverflowError, RecursionError) as error:
            raise UsageError(
                f"incorrect hostname match {pattern!r}: {error}",
                hint="--hostname-match takes a regular expression such as '^aws-[0-9]+-(.*)$'.",
            ) from None
        self._replacement = replacement

    def apply(self, name: str) -> str:
        """Replace every match. As in Go, an empty match right after another one does not count."""
        pieces: list[str] = []
        end = 0
        last_end = -1
        for match in self._pattern.finditer(name):
            if match.start() == match.end() == last_end:
                continue
            pieces += [name[end : match.start()], self._expand(match)]
            end = last_end = match.end()
        return "".join([*pieces, name[end:]])

    def _expand(self, match: re.Match[str]) -> str:
        """Expand `$1`, `${1}`, `$name`, `${name}` and `$$`; unknown groups are empty."""

        def substitute(reference: re.Match[str]) -> str:
            if reference[1]:
                return "$"
            group = reference[2] or reference[3]
            try:
                return match[int(group) if group.isdigit() else group] or ""
            except IndexError:
                return ""

        return _REFERENCE.sub(substitute, self._replacement)


def _translate(pattern: str) -> str:
    """Translate a Go regular expression to Python's syntax.

    Raises KeyError for an unknown character class.
    """

    def rewrite(token: re.Match[str]) -> str:
        if token["quoted"] is not None:
            return re.escape(token["quoted"])
        if token["named"]:
            return "(?P<"
        return {"z": r"\Z", "C": "."}.get(token["escaped"], token[0])

    def expand_class(match: re.Match[str]) -> str:
        if match[1]:
            raise KeyError(f"{match[0]} is not supported")
        return _CLASSES[match[2]]

    return _CLASS.sub(expand_class, _TOKEN.sub(rewrite, pattern))


def fits(name: str, domain: str) -> bool:
    """Whether hostname and domain, without final dot, are short enough together."""
    return len(name) + 1 + len(domain) <= MAX_HOSTNAME_LENGTH
