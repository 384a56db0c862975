"""Definitions of the networks that exist on all hosts.

Format in messages and in the router's database:

    {"shop": {"version": 17, "subnet": "10.32.8.0/24", "options": {}, "internal": false, "removed": false}}

Of two definitions with the same name, the higher version wins. A removed network is kept as a tombstone, so
that a returning host does not restore it. Tombstones expire after a week, once all hosts are reachable.

The subnet may lie outside the allocation range. `allocatedFrom` is then a part of the range with the same
size: a container with 10.48.8.5 has 10.32.8.5 allocated. weave 0.2.0 and earlier would assign such addresses
without coordinating with other hosts, so these networks are in a separate table, which those versions ignore.
"""

from __future__ import annotations

import hashlib
import json
import re
from collections.abc import Mapping
from dataclasses import dataclass
from functools import lru_cache
from typing import Any, Final, NamedTuple

from weave_cli.base.errors import UsageError
from weave_cli.net.addresses import Cidr, parse_subnet
from weave_cli.net.container_isolation import KEY_PREFIX, isolates_containers, list_restrictions
from weave_cli.net.ip_ranges import find_ip_range

MAX_VERSION: Final = (1 << 63) - 1
#: Limit for known names and for names in a message, including tombstones. weave 0.2.0 and earlier close the
#: connection if a message has more.
MAX_NETWORKS: Final = 1024
#: Limit for received messages; names beyond MAX_NETWORKS are ignored.
_MAX_RECEIVED: Final = 16 * MAX_NETWORKS
#: Seconds until the name of a removed network expires.
TOMBSTONE_S: Final = 7 * 86400
#: Tolerated clock skew. A network with a later version could not be changed or removed.
_CLOCK_MARGIN_S: Final = 30 * 86400
#: All releases close the connection if a definition exceeds these limits.
MAX_OPTIONS: Final = 8
MAX_OPTION_LENGTH: Final = 64

#: Keys of the tables for subnets inside and outside the allocation range.
_INSIDE: Final = "networks"
_OUTSIDE: Final = "networksOutside"

_NAME = re.compile(r"[a-zA-Z0-9][a-zA-Z0-9_.-]{0,62}", re.ASCII)


@lru_cache(maxsize=4 * MAX_NETWORKS)
def read_subnet(text: str) -> Cidr:
    """Parse a definition's subnet. Cached, because every change to one network parses all subnets."""
    return parse_subnet(text)


@dataclass(frozen=True, slots=True, kw_only=True)
class Definition:
    """A network that Docker creates on each host. `subnet` is in CIDR notation."""

    version: int
    subnet: str
    options: tuple[tuple[str, str], ...] = ()
    is_internal: bool = False
    is_removed: bool = False
    allocated_from: str | None = None
    """The part of the allocation range that the subnet maps to; None if the subnet is inside the range."""
    origin: int = 0
    """The version at which the name was first used; 0 if a release before 0.6.0 has dropped this field."""

    @property
    def reserved(self) -> Cidr:
        """The part of the allocation range that its addresses come from."""
        return read_subnet(self.allocated_from or self.subnet)

    @property
    def reserved_range(self) -> Cidr | None:
        """The part of `reserved` that corresponds to its `--ip-range`; None if it has none."""
        ip_range = find_ip_range(dict(self.options), self.subnet)
        if ip_range is None:
            return None
        offset = read_subnet(self.subnet).address - self.reserved.address
        return Cidr(ip_range.address - offset, ip_range.prefix_len)

    @property
    def isolates_containers(self) -> bool:
        return isolates_containers(dict(self.options))

    @property
    def restrictions(self) -> set[str]:
        return list_restrictions(dict(self.options), is_internal=self.is_internal)

    @property
    def precedence(self) -> tuple[int | str | bool, ...]:
        """The sort key that decides between two definitions of a name.

        The order is part of the protocol, because all releases in a mesh must pick the same definition. A new
        field goes last, with its absence first: older releases drop it, and their copy must not win.
        """
        return (
            self.version,
            self.subnet,
            repr(self.options),  # Compared as text, which differs from the order of the tuples.
            self.is_internal,
            self.is_removed,
            self.allocated_from is None,
            self.allocated_from or "",
            self.origin,
        )

    def overrides(self, other: Definition) -> bool:
        """Whether this definition takes precedence over another.

        The order is total, so that all hosts pick the same definition regardless of arrival order.
        """
        return self.precedence > other.precedence

    def is_expired(self, now: float) -> bool:
        """Whether this is a tombstone that is old enough for all hosts to know it, or is dated far ahead."""
        return self.is_removed and (self.version < (now - TOMBSTONE_S) * 1000 or self.is_from_the_future(now))

    def is_from_the_future(self, now: float) -> bool:
        return self.version > (now + _CLOCK_MARGIN_S) * 1000


class Held(NamedTuple):
    """A definition that this host still applies, although there is a later one."""

    definition: Definition
    yields_to: str = ""
    """The fingerprint of the definition that replaces it when its containers stop; empty while undecided."""


@lru_cache(maxsize=4 * MAX_NETWORKS)
def fingerprint(name: str, definition: Definition) -> str:
    """Identify a network's settings, regardless of when they were defined."""
    settings = [
        name,
        definition.subnet,
        definition.allocated_from,
        definition.options,
        definition.is_internal,
        definition.is_removed,
    ]
    return hashlib.sha256(json.dumps(settings).encode()).hexdigest()[:12]


def next_version(now: float, above: int) -> int:
    """Return a version that overrides `above`, unless that is the highest possible version.

    `now` is in Unix seconds. Versions are Unix milliseconds as long as clocks are correct.
    """
    return min(max(int(now * 1000), above + 1), MAX_VERSION)


def is_valid_name(name: str) -> bool:
    return _NAME.fullmatch(name) is not None


def check_name(name: str) -> None:
    """Validate a network name. Raises UsageError for an invalid name."""
    if not is_valid_name(name):
        raise UsageError(
            f"invalid network name {name!r:.80}",
            hint="Use up to 63 letters, digits, '.', '_' and '-', starting with a letter or digit.",
        )


def network_key(name: str, definition: Definition | None) -> str:
    """The key of this network's isolated network."""
    return f"{KEY_PREFIX}{name}" if definition and definition.isolates_containers else f"name:{name}"


def merge_definitions(
    first: Mapping[str, Definition], second: Mapping[str, Definition]
) -> dict[str, Definition]:
    merged = dict(first)
    for name, definition in second.items():
        if name not in merged or definition.overrides(merged[name]):
            merged[name] = definition
    return merged


def encode_definitions(definitions: Mapping[str, Definition]) -> dict[str, Any]:
    return {
        name: {
            "version": definition.version,
            "subnet": definition.subnet,
            "options": dict(definition.options),
            "internal": definition.is_internal,
            "removed": definition.is_removed,
            **({"allocatedFrom": definition.allocated_from} if definition.allocated_from else {}),
            **({"origin": definition.origin} if definition.origin else {}),
        }
        for name, definition in sorted(definitions.items())
    }


def encode_tables(definitions: Mapping[str, Definition]) -> dict[str, Any]:
    """Encode the non-empty tables, by key."""
    tables: dict[str, dict[str, Definition]] = {_INSIDE: {}, _OUTSIDE: {}}
    for name, definition in definitions.items():
        tables[_INSIDE if definition.allocated_from is None else _OUTSIDE][name] = definition
    return {key: encode_definitions(table) for key, table in tables.items() if table}


def decode_tables(tables: Mapping[str, Any]) -> dict[str, Definition]:
    """Decode the tables of network definitions. Raises UsageError for malformed data."""
    inside, outside = (decode_definitions(tables.get(key, {})) for key in (_INSIDE, _OUTSIDE))
    return merge_definitions(inside, outside)


def decode_definitions(table: Any) -> dict[str, Definition]:
    """Decode network definitions. Raises UsageError for malformed data."""
    if not isinstance(table, dict) or len(table) > _MAX_RECEIVED:
        raise UsageError("network definitions are not a JSON object, or there are too many")
    for name in table:
        check_name(name)
    return {name: _decode_definition(row) for name, row in table.items()}


def _decode_definition(row: Any) -> Definition:
    match row:
        case {
            "version": int(version),
            "subnet": str(subnet),
            "options": dict(options),
            "internal": bool(is_internal),
            "removed": bool(is_removed),
        } if type(version) is int and 0 <= version <= MAX_VERSION and _are_valid_options(options):
            return Definition(
                version=version,
                subnet=str(parse_subnet(subnet)),
                options=tuple(sorted(options.items())),
                is_internal=is_internal,
                is_removed=is_removed,
                allocated_from=_decode_allocated_from(row.get("allocatedFrom"), parse_subnet(subnet)),
                origin=_decode_origin(row.get("origin", 0), version),
            )
    raise UsageError(f"malformed network definition: {row!r:.80}")


def _decode_origin(origin: Any, version: int) -> int:
    if type(origin) is not int or origin < 0:
        raise UsageError(f"invalid origin of a network definition: {origin!r:.40}")
    return min(origin, version)


def _decode_allocated_from(text: Any, subnet: Cidr) -> str | None:
    if text is None:
        return None
    part = parse_subnet(text) if isinstance(text, str) else None
    if part is None or part.prefix_len != subnet.prefix_len:
        raise UsageError(f"invalid allocatedFrom for subnet {subnet}: {text!r:.40}")
    return str(part)


def _are_valid_options(options: dict[Any, Any]) -> bool:
    return len(options) <= MAX_OPTIONS and all(
        isinstance(text, str) and len(text) <= MAX_OPTION_LENGTH and text.isprintable()
        for pair in options.items()
        for text in pair
    )
