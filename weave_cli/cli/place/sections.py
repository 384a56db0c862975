"""Puts the placement around the user's own text in an override, and takes it out again. No I/O.

Compose merges the YAML documents of a file in order. So the user's text is never parsed or changed, and
a new placement replaces the old one whole.
"""

from __future__ import annotations

import hashlib
import re
from typing import Final, NamedTuple

from weave_cli.base.escaping import escape_line
from weave_cli.cli.place.compose import ProjectError

_HEAD: Final = "# 'weave place' wrote this part, which keeps Compose working if an update drops a service."
#: Compose rejects an empty document.
OWN_KEY: Final = "x-own-settings"
_OWN: Final = f"{OWN_KEY}: Put them below this line."
_TAIL: Final = "# 'weave place' wrote the rest of this file, for project"
_NOTE: Final = "# It is only for that host. Do not edit it: put your own settings above these two lines."
_HEAD_PATTERN: Final = re.compile(
    rf"^{re.escape(_HEAD)}\s+(?:name: .*\n)?include: .*\n---\s+{re.escape(_OWN)}.*\n(?:--- # own\s*?\n)?",
    re.M,
)
_TAIL_PATTERN: Final = re.compile(rf"^{_TAIL} (\S+) on host .* \((\S+)\)\. Checksum: (\w+)", re.M)
_FIRST_CONTENT: Final = re.compile(r"(?:^|(?<=[\r\n]))(?![ \t]*(?:[#\r\n]|\Z)).")


class Sections(NamedTuple):
    own: str
    """The user's text."""
    project: str = ""
    peer: str = ""
    """The project and the host for which the placement was written; empty if there is none."""


def has_content(text: str) -> bool:
    return _FIRST_CONTENT.search(text) is not None


def join(sections: Sections, *, head: str, tail: str, nickname: str) -> str:
    own = sections.own + "\n" * (sections.own[-1:] not in ("", "\n"))
    first = _FIRST_CONTENT.search(own)
    # An indented mapping, or one in braces, cannot continue the one that has our key.
    separator = "--- # own\n" if first and first[0] in " {" else ""
    rest = f"\n{_NOTE}\n---\n{tail}"
    marker = f"{_TAIL} {sections.project} on host {escape_line(nickname)} ({sections.peer})."
    first_part = f"{_HEAD}\n{head}---\n{_OWN}\n{separator}"
    return f"{first_part}{own}{marker} Checksum: {_checksum(first_part + rest)}{rest}"


def split(name: str, text: str) -> Sections:
    """Raises ProjectError rather than drop something that the user has written into the placement."""
    tail = _TAIL_PATTERN.search(text)
    own = _HEAD_PATTERN.sub("", text[: tail.start()] if tail else text)
    if _HEAD in own or _TAIL in own:
        raise _explain_edit(name)
    if tail and tail[3] != _checksum("".join(_HEAD_PATTERN.findall(text)) + text[tail.end() :]):
        raise _explain_edit(name)
    return Sections(own, tail[1], tail[2]) if tail else Sections(own)


def _explain_edit(name: str) -> ProjectError:
    return ProjectError(
        f"a part of {name} that 'weave place' wrote has been edited",
        hint="Remove everything but your own settings from that file, and run the command again.",
    )


def _checksum(text: str) -> str:
    """An editor may change line breaks and trailing spaces."""
    return hashlib.sha256("".join(text.split()).encode()).hexdigest()[:8]
