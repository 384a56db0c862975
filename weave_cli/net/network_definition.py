"""The definition of a network that exists on all hosts. No I/O.

Gossip, the router's database and the HTTP API use the same encoding:

    {"version": 17, "subnet": "10.32.8.0/24", "options": {}, "internal": false, "removed": false}

The subnet may lie outside the address range. `allocatedFrom` is then a part of the range with the same
size: a container with 10.48.8.5 has 10.32.8.5 allocated.
"""

from __future__ import annotations

import hashlib
import json
from dataclasses import dataclass
from functools import lru_cache
from typing import Any, Final

from weave_cli.base.constants import IPV6_OPTION
from weave_cli.base.errors import UsageError
from weave_cli.base.json_values import Json, JsonError
from weave_cli.net.addresses import Cidr, parse_subnet
from weave_cli.net.container_isolation import isolates_containers, list_restrictions
from weave_cli.net.ip_ranges import find_ip_range

MAX_VERSION: Final = (1 << 63) - 1
#: Limit for known names and for names in a message, including tombstones. All hosts need the same one.
MAX_NETWORKS: Final = 1024
#: Seconds until the name of a removed network expires.
TOMBSTONE_S: Final = 7 * 86400
#: Tolerated clock skew. A network with a later version could not be changed or removed.
_CLOCK_MARGIN_S: Final = 30 * 86400
#: All releases close the connection if a definition exceeds these limits.
MAX_OPTIONS: Final = 8
MAX_OPTION_LENGTH: Final = 64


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
    """The part of the address range that the subnet maps to; None if the subnet is inside the range."""
    origin: int = 0
    """The version at which the name was first used; 0 if a release before 0.6.0 has dropped this field."""

    @property
    def subnet6(self) -> str:
        """The IPv6 subnet; empty without IPv6."""
        return dict(self.options).get(IPV6_OPTION, "")

    @property
    def ip_ranges(self) -> list[str]:
        """The parts of its subnets from which automatic addresses come; empty for the whole subnets."""
        ranges = (find_ip_range(dict(self.options), subnet) for subnet in (self.subnet, self.subnet6))
        return [str(ip_range) for ip_range in ranges if ip_range]

    @property
    def reserved(self) -> Cidr:
        """The part of the address range that its addresses come from."""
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


def encode_definition(definition: Definition) -> dict[str, Any]:
    return {
        "version": definition.version,
        "subnet": definition.subnet,
        "options": dict(definition.options),
        "internal": definition.is_internal,
        "removed": definition.is_removed,
        **({"allocatedFrom": definition.allocated_from} if definition.allocated_from else {}),
        **({"origin": definition.origin} if definition.origin else {}),
    }


def decode_definition(row: Json) -> Definition:
    """Raises UsageError for malformed data."""
    try:
        version = row["version"].integer(range(MAX_VERSION + 1))
        options = _decode_options(row["options"])
        is_internal = row["internal"].boolean()
        is_removed = row["removed"].boolean()
        subnet = parse_subnet(row["subnet"].text())
    except JsonError as error:
        raise UsageError(f"malformed network definition: {row!r:.80}") from error
    return Definition(
        version=version,
        subnet=str(subnet),
        options=options,
        is_internal=is_internal,
        is_removed=is_removed,
        allocated_from=_decode_allocated_from(row.get("allocatedFrom"), subnet),
        origin=min(_decode_origin(row.get("origin", 0)), version),
    )


def _decode_options(table: Json) -> tuple[tuple[str, str], ...]:
    options = {key: value.text() for key, value in table.table(max_items=MAX_OPTIONS).items()}
    if any(len(text) > MAX_OPTION_LENGTH or not text.isprintable() for text in (*options, *options.values())):
        raise JsonError("an option is too long or not printable")
    return tuple(sorted(options.items()))


def _decode_allocated_from(value: Json, subnet: Cidr) -> str | None:
    if value.is_null:
        return None
    text = value.read_or(Json.text, None)
    part = None if text is None else parse_subnet(text)
    if part is None or part.prefix_len != subnet.prefix_len:
        raise UsageError(f"invalid allocatedFrom for subnet {subnet}: {value!r:.40}")
    return str(part)


def _decode_origin(value: Json) -> int:
    origin = value.read_or(Json.integer, None)
    if origin is None or origin < 0:
        raise UsageError(f"invalid origin of a network definition: {value!r:.40}")
    return origin
