"""Edits the interfaces in the text of a firewalld zone. An XML library would drop comments and layout."""

from __future__ import annotations

import re
from collections.abc import Sequence
from typing import Final
from xml.etree import ElementTree

#: The first alternative of each pattern, so that the others do not match inside a comment.
_COMMENT: Final = rb"(?s)(?P<comment><!--.*?-->)|"
_EMPTY_ZONE: Final = re.compile(_COMMENT + rb"(?P<start><zone\b[^>]*)/>")
_ZONE_END: Final = re.compile(_COMMENT + rb"</zone\s*>")
_ENTRY: Final = rb"""<interface\s+name\s*=\s*["'](?P<name>[^"']*)["']\s*(?:/>|>\s*</interface\s*>)"""
_INTERFACE: Final = re.compile(_COMMENT + rb"[ \t]*" + _ENTRY + rb"(?:[ \t]*\r?\n)?")


def list_interfaces(content: bytes) -> list[str]:
    """Raises ParseError."""
    return [entry.get("name", "") for entry in ElementTree.fromstring(content).findall("interface")]


def add_interfaces(content: bytes, names: Sequence[str]) -> bytes:
    """Raises SyntaxError."""
    lines = "".join(f'  <interface name="{name}"/>\n' for name in names).encode()
    edited = _EMPTY_ZONE.sub(lambda match: match["comment"] or match["start"] + b">\n</zone>", content)
    edited = _ZONE_END.sub(lambda match: match["comment"] or lines + match[0], edited)
    return _verify(edited, [*list_interfaces(content), *names])


def remove_interfaces(content: bytes, names: Sequence[str]) -> bytes:
    """Raises SyntaxError."""
    removed = {name.encode() for name in names}
    edited = _INTERFACE.sub(lambda match: b"" if match["name"] in removed else match[0], content)
    return _verify(edited, [name for name in list_interfaces(content) if name not in names])


def is_equivalent(first: bytes, second: bytes) -> bool:
    """Whether the files differ only in their layout. Raises ParseError."""
    forms = {ElementTree.canonicalize(xml, with_comments=True, strip_text=True) for xml in (first, second)}
    return len(forms) == 1


def _verify(content: bytes, interfaces: Sequence[str]) -> bytes:
    if list_interfaces(content) != interfaces:
        raise SyntaxError("the zone's file has an unsupported format")
    return content
