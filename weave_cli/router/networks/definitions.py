"""Definitions of networks on all hosts.

In messages, and in the router's database:

    {"shop": {"version": 17, "subnet": "10.32.8.0/24", "options": {}, "internal": false, "removed": false}}

Of two definitions of one name, the one with the higher version counts. A removed one is kept, so that a host
which was away does not bring the network back. It expires after a week, once no host is away.

The subnet may lie outside the allocation range. Then `allocatedFrom` is a part of the range of the same
size: who gets 10.48.8.5 has 10.32.8.5 allocated. Earlier releases would give out such addresses without
asking other hosts, so they must not see these networks: messages and database have them in a table of their
own, which earlier releases ignore.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from dataclasses import dataclass
from functools import lru_cache
from typing import Any, Final

from weave_cli.base.errors import UsageError
from weave_cli.net.addresses import Cidr, parse_subnet

LARGEST_VERSION: Final = (1 << 63) - 1
#: Names that a router knows, and names in a message, removed ones included. Earlier releases end the
#: connection when a message has more.
MAX_NETWORKS: Final = 1024
#: Limit for received messages; names beyond MAX_NETWORKS are ignored.
_MAX_TOLD: Final = 16 * MAX_NETWORKS
#: Seconds until the name of a removed network expires.
TOMBSTONE_S: Final = 7 * 86400
#: By how much clocks may differ. Nobody could change or remove a network whose version is from later.
_CLOCK_MARGIN_S: Final = 30 * 86400
_MAX_OPTIONS: Final = 8
_LONGEST_WORD: Final = 64

#: Keys of the tables: networks with subnets in the allocation range, and others.
_INSIDE: Final = "networks"
_OUTSIDE: Final = "networksOutside"

_NAME = re.compile(r"[a-zA-Z0-9][a-zA-Z0-9_.-]{0,62}", re.ASCII)


@lru_cache(maxsize=4 * MAX_NETWORKS)
def read_subnet(text: str) -> Cidr:
    """The subnet of a definition. Each change of one network reads all of them."""
    return parse_subnet(text)


@dataclass(frozen=True, slots=True, kw_only=True)
class Definition:
    """What Docker creates on each host; `subnet` as `A/P`."""

    version: int
    subnet: str
    options: tuple[tuple[str, str], ...] = ()
    is_internal: bool = False
    is_removed: bool = False
    allocated_from: str | None = None
    """The part of the allocation range that belongs to the subnet; None if that lies in the range itself."""

    @property
    def reserved(self) -> Cidr:
        """The part of the allocation range that its addresses come from."""
        return read_subnet(self.allocated_from or self.subnet)

    def overrides(self, other: Definition) -> bool:
        """All hosts come to the same result, in whichever order they hear of both."""
        return (self.version, repr(self)) > (other.version, repr(other))

    def is_expired(self, now: float) -> bool:
        """Was it removed so long ago that every host in the mesh knows, or at an impossible time?"""
        return self.is_removed and (self.version < (now - TOMBSTONE_S) * 1000 or self.is_from_the_future(now))

    def is_from_the_future(self, now: float) -> bool:
        return self.version > (now + _CLOCK_MARGIN_S) * 1000


def next_version(now: float, above: int) -> int:
    """A version that overrides `above`, unless that is the highest possible one.

    `now` is in Unix seconds. Versions are milliseconds, as long as clocks are right.
    """
    return min(max(int(now * 1000), above + 1), LARGEST_VERSION)


def check_name(name: str) -> None:
    """Raises UsageError for an invalid name."""
    if not _NAME.fullmatch(name):
        raise UsageError(
            f"invalid name of a network: {name!r:.80}", hint="Use up to 63 letters, digits, and . _ - inside."
        )


def network_key(name: str) -> str:
    """The key of the isolated network that belongs to it."""
    return f"name:{name}"


def merge_definitions(
    one: Mapping[str, Definition], other: Mapping[str, Definition]
) -> dict[str, Definition]:
    merged = dict(one)
    for name, definition in other.items():
        if name not in merged or definition.overrides(merged[name]):
            merged[name] = definition
    return merged


def encode_definitions(definitions: Mapping[str, Definition]) -> dict[str, Any]:
    return {
        name: {
            "version": one.version,
            "subnet": one.subnet,
            "options": dict(one.options),
            "internal": one.is_internal,
            "removed": one.is_removed,
            **({"allocatedFrom": one.allocated_from} if one.allocated_from else {}),
        }
        for name, one in sorted(definitions.items())
    }


def encode_tables(definitions: Mapping[str, Definition]) -> dict[str, Any]:
    """The tables by key, without empty ones; earlier releases know only the first."""
    inside = {name: one for name, one in definitions.items() if one.allocated_from is None}
    outside = {name: one for name, one in definitions.items() if one.allocated_from is not None}
    tables = {_INSIDE: encode_definitions(inside), _OUTSIDE: encode_definitions(outside)}
    return {key: table for key, table in tables.items() if table}


def decode_tables(tables: Mapping[str, Any]) -> dict[str, Definition]:
    """Raises UsageError for malformed data."""
    inside, outside = (decode_definitions(tables.get(key, {})) for key in (_INSIDE, _OUTSIDE))
    return merge_definitions(inside, outside)


def decode_definitions(table: Any) -> dict[str, Definition]:
    """Raises UsageError for malformed data."""
    if not isinstance(table, dict) or len(table) > _MAX_TOLD:
        raise UsageError("definitions of networks that are no table")
    for name in table:
        check_name(name)
    return {name: _read(row) for name, row in table.items()}


def _read(row: Any) -> Definition:
    match row:
        case {
            "version": int(version),
            "subnet": str(subnet),
            "options": dict(options),
            "internal": bool(is_internal),
            "removed": bool(is_removed),
        } if type(version) is int and 0 <= version <= LARGEST_VERSION and _are_words(options):
            return Definition(
                version=version,
                subnet=str(parse_subnet(subnet)),
                options=tuple(sorted(options.items())),
                is_internal=is_internal,
                is_removed=is_removed,
                allocated_from=_read_part(row.get("allocatedFrom"), parse_subnet(subnet)),
            )
    raise UsageError(f"a malformed definition of a network: {row!r:.80}")


def _read_part(text: Any, subnet: Cidr) -> str | None:
    if text is None:
        return None
    part = parse_subnet(text) if isinstance(text, str) else None
    if part is None or part.prefix_len != subnet.prefix_len:
        raise UsageError(f"a network {subnet} whose addresses come from {text!r:.40}")
    return str(part)


def _are_words(options: dict[Any, Any]) -> bool:
    return len(options) <= _MAX_OPTIONS and all(
        isinstance(word, str) and len(word) <= _LONGEST_WORD and word.isprintable()
        for pair in options.items()
        for word in pair
    )
