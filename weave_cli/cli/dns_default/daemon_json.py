"""Changes one key of Docker's daemon.json, and keeps the rest of its text. No I/O."""

from __future__ import annotations

import json
import re
from typing import Any, Final, NamedTuple, NoReturn

from weave_cli.base.json_values import Json, JsonError

_SPACE: Final = re.compile(r"[ \t\r\n]*")


class _Member(NamedTuple):
    """A key of the top-level object, with positions in the text."""

    key: str
    start: int
    value_start: int
    end: int


def parse(text: str) -> dict[str, Any]:
    """Return the settings; like dockerd, treat an empty file as none. Raises ValueError."""
    try:
        return Json(json.loads(text, parse_constant=_reject)).fields() if text.strip() else {}
    except RecursionError:
        raise ValueError("it is nested too deeply") from None
    except JsonError:
        raise ValueError("it is not a JSON object") from None


def read_servers(text: str) -> list[str]:
    """Return the value of `dns`. Raises ValueError if the text is invalid or ambiguous."""
    value = Json(parse(text)).get("dns")
    try:
        servers = [] if value.is_null else list(value.texts())
    except JsonError:
        raise ValueError('"dns" is not a list of addresses') from None
    if sum(member.key == "dns" for member in _list_members(text)) > 1:
        raise ValueError('"dns" appears more than once')
    return servers


def get_value(text: str, key: str) -> str | None:
    """Return the JSON text of a key's value, or None. `text` must be valid."""
    return next((text[item.value_start : item.end] for item in _list_members(text) if item.key == key), None)


def set_value(text: str, key: str, value: str | None) -> str:
    """Return the text with the key set to the JSON text `value`, or removed for None. `text` must be valid.

    Removing a key that was added restores the text of any file that had other keys.
    """
    members = _list_members(text)
    index = next((index for index, member in enumerate(members) if member.key == key), None)
    if index is None:
        if value is None:
            return text
        entry = f"{json.dumps(key)}: {value}"
        if not members:
            return f"{{\n  {entry}\n}}\n"
        indent = text[text.index("{") + 1 : members[0].start]
        return f"{text[: members[-1].end]},{indent or ' '}{entry}{text[members[-1].end :]}"
    member = members[index]
    if value is not None:
        return text[: member.value_start] + value + text[member.end :]
    if len(members) == 1:
        return "{}\n"
    if index == 0:
        return text[: member.start] + text[members[1].start :]
    return text[: members[index - 1].end] + text[member.end :]


def _list_members(text: str) -> list[_Member]:
    decoder = json.JSONDecoder()
    members = []
    position = _skip_space(text, text.find("{") + 1)
    while text.startswith('"', position):
        key, key_end = decoder.raw_decode(text, position)
        value_start = _skip_space(text, _skip_space(text, key_end) + 1)  # after the colon
        end = decoder.raw_decode(text, value_start)[1]
        members.append(_Member(key, position, value_start, end))
        position = _skip_space(text, _skip_space(text, end) + 1)  # after the comma or the closing brace
    return members


def _skip_space(text: str, position: int) -> int:
    space = _SPACE.match(text, position)
    return space.end() if space else position


def _reject(constant: str) -> NoReturn:
    raise ValueError(f"{constant} is not valid JSON")
