"""Tables of network definitions by name, as gossip and the router's database have them.

Of two definitions with the same name, the higher version wins. A removed network is kept as a tombstone, so
that a returning host does not restore it. Tombstones expire after a week, once all hosts have them.

Networks with a subnet outside the address range are stored and sent in a separate table.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final, NamedTuple

from weave_cli.base.errors import UsageError
from weave_cli.base.json_values import Json, JsonError
from weave_cli.net.container_isolation import KEY_PREFIX
from weave_cli.net.network_definition import (
    MAX_NETWORKS,
    MAX_VERSION,
    Definition,
    decode_definition,
    encode_definition,
)
from weave_cli.net.only_networks import NETWORK_NAME

#: Limit for received messages; names beyond MAX_NETWORKS are ignored.
_MAX_RECEIVED: Final = 16 * MAX_NETWORKS

#: Keys of the tables for subnets inside and outside the address range.
_INSIDE: Final = "networks"
_OUTSIDE: Final = "networksOutside"


class Held(NamedTuple):
    """A definition that this host still applies, although there is a later one."""

    definition: Definition
    yields_to: str = ""
    """The fingerprint of the definition that replaces it when its containers stop; empty while undecided."""


def next_version(now: float, above: int) -> int:
    """Return a version that overrides `above`, unless that is the highest possible version.

    `now` is in Unix seconds. Versions are Unix milliseconds as long as clocks are correct.
    """
    return min(max(int(now * 1000), above + 1), MAX_VERSION)


def is_valid_name(name: str) -> bool:
    return NETWORK_NAME.fullmatch(name) is not None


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
    return {name: encode_definition(definition) for name, definition in sorted(definitions.items())}


def encode_tables(definitions: Mapping[str, Definition]) -> dict[str, Any]:
    """Encode the non-empty tables, by key."""
    tables: dict[str, dict[str, Definition]] = {_INSIDE: {}, _OUTSIDE: {}}
    for name, definition in definitions.items():
        tables[_INSIDE if definition.allocated_from is None else _OUTSIDE][name] = definition
    return {key: encode_definitions(table) for key, table in tables.items() if table}


def decode_tables(tables: Json) -> dict[str, Definition]:
    """Decode the tables of network definitions. Raises UsageError for malformed data."""
    inside, outside = (decode_definitions(tables.get(key, {})) for key in (_INSIDE, _OUTSIDE))
    return merge_definitions(inside, outside)


def decode_definitions(table: Json) -> dict[str, Definition]:
    """Decode network definitions. Raises UsageError for malformed data."""
    try:
        rows = table.table(max_items=_MAX_RECEIVED)
    except JsonError as error:
        raise UsageError("network definitions are not a JSON object, or there are too many") from error
    for name in rows:
        check_name(name)
    return {name: decode_definition(row) for name, row in rows.items()}
