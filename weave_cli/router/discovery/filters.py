"""The `filters` parameter of Docker's API, for the documents of catalog.py. No I/O."""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping
from contextlib import suppress
from typing import Final

from weave_cli.base.errors import UsageError
from weave_cli.base.json_values import Json, JsonError
from weave_cli.router.discovery.catalog import Document

#: By filter name: whether a document matches one value.
Matchers = Mapping[str, Callable[[Document, str], bool]]


def _has_label(labels: Mapping[str, str], text: str) -> bool:
    name, has_value, value = text.partition("=")
    return labels.get(name) == value if has_value else name in labels


def _has_name(document: Document, text: str) -> bool:
    name = document["Name"]
    return text in f"^{name}$" or text in f"^{name.removeprefix('/')}$"


#: For the documents of `format_inspection`.
CONTAINER_FILTERS: Final[Matchers] = {
    "id": lambda container, text: container["Id"].startswith(text),
    "name": _has_name,
    "label": lambda container, text: _has_label(container["Config"]["Labels"], text),
    "status": lambda container, text: container["State"]["Status"] == text,
    "health": lambda container, text: container["State"].get("Health", {}).get("Status", "none") == text,
    "network": lambda container, text: any(
        text in (name, endpoint["NetworkID"])
        for name, endpoint in container["NetworkSettings"]["Networks"].items()
    ),
}
EVENT_FILTERS: Final[Matchers] = {
    "type": lambda event, text: event["Type"] == text,
    "scope": lambda event, text: event["scope"] == text,
    "event": lambda event, text: text in (event["Action"], event["Action"].partition(":")[0]),
    "label": lambda event, text: _has_label(event["Actor"]["Attributes"], text),
}
NETWORK_FILTERS: Final[Matchers] = {"name": _has_name}


def parse_filters(text: str, matchers: Matchers) -> Callable[[Document], bool]:
    """Return a predicate. As in Docker, all labels must match, and one value of each other filter.

    Raises UsageError for a filter that is not supported, because ignoring it would select too much.
    """
    try:
        table = Json.parse(text or "{}").table()
    except JsonError:
        raise UsageError("invalid filters: expected a JSON object") from None
    filters = {}
    for name, entry in table.items():
        if name not in matchers:
            raise UsageError(f"invalid filter {name!r:.40}: weave discovery supports {', '.join(matchers)}")
        values = filters[name] = _read_values(name, entry)
        # A client's regular expression could block the router.
        if name == "name" and not all(re.fullmatch(r"\^?[\w./-]*\$?", value) for value in values):
            raise UsageError("invalid filter 'name': weave discovery supports only plain text, ^ and $")
    return lambda document: all(
        (all if name == "label" else any)(matchers[name](document, value) for value in values)
        for name, values in filters.items()
        if values
    )


def _read_values(name: str, entry: Json) -> tuple[str, ...]:
    """Docker's clients send a filter's values as the keys of an object, or as a list."""
    with suppress(JsonError):
        return tuple(entry.fields())
    with suppress(JsonError):
        return entry.texts()
    raise UsageError(f"invalid filter {name!r}: expected a list of strings")
