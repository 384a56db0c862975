"""The inquiry that asks other hosts whether they use certain addresses. No I/O.

The allocator keeps its own addresses unique. It does not know those that Docker assigns, or fixed ones
outside its range.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Mapping
from contextlib import suppress
from typing import Any, Final

from weave_cli.base.escaping import escape_line
from weave_cli.base.json_values import Json, JsonError
from weave_cli.net.addresses import format_address

IN_USE: Final = "in-use"
MAC_SEPARATOR: Final = "/mac/"
#: Per inquiry; keeps the URL and the message within their size limits.
MAX_ADDRESSES: Final = 80


def make_key(bridge: str, address: int) -> str:
    """Identifies an address in a network: a network's bridge has the same name on all hosts."""
    return f"{bridge}/{format_address(address)}"


def make_mac_key(bridge: str, mac: str) -> str:
    """Identifies a MAC address in a network."""
    return f"{bridge}{MAC_SEPARATOR}{mac}"


def read_users(responses: Iterable[Mapping[str, Any]], keys: Collection[str]) -> Iterator[tuple[str, str]]:
    """Pairs of a key and the name of a host that uses the address. Ignores invalid responses."""
    for response in responses:
        with suppress(JsonError):
            row = Json(response)
            name = row["name"].text()
            nickname = row["nickname"].read_or(Json.text, "")
            used = read_keys_in_use(row["content"]) or ()
            yield from ((key, escape_line(nickname or name)) for key in keys if key in used)


def read_keys_in_use(content: Json) -> set[str] | None:
    """The keys that a host reports as in use; None if its response is missing or invalid."""
    try:
        return {key.read_or(Json.text, "") for key in content["inUse"].elements()}
    except JsonError:
        return None
