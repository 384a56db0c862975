"""Shared networks in the HTTP API: the request for a new one, and the router's list. No I/O."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any, NamedTuple

from weave_cli.base.errors import RouterError, UsageError
from weave_cli.base.go_booleans import TRUE_VALUES
from weave_cli.base.json_values import Json, JsonError
from weave_cli.net.addresses import Cidr
from weave_cli.net.network_definition import Definition, decode_definition, encode_definition

if TYPE_CHECKING:
    from multidict import MultiMapping


@dataclass(frozen=True, kw_only=True)
class NetworkRequest:
    """What the user chooses for a new network, before the router has checked it."""

    subnet: str = ""
    """Empty if the router chooses one."""
    options: Mapping[str, str] = field(default_factory=dict)
    is_internal: bool = False

    def to_definition(self, subnet: Cidr, allocated_from: Cidr | None) -> Definition:
        """The definition once the router has placed the subnet. Gossip gives it its version."""
        return Definition(
            version=0,
            subnet=str(subnet),
            options=tuple(sorted(self.options.items())),
            is_internal=self.is_internal,
            allocated_from=str(allocated_from) if allocated_from else None,
        )


def encode_request(request: NetworkRequest) -> tuple[tuple[str, str], ...]:
    form = [("subnet", request.subnet)] if request.subnet else []
    form += [("option", f"{key}={value}") for key, value in request.options.items()]
    if request.is_internal:
        form.append(("internal", "true"))
    return tuple(form)


def decode_request(form: MultiMapping[Any]) -> NetworkRequest:
    options = (text.partition("=") for text in form.getall("option", []) if isinstance(text, str))
    return NetworkRequest(
        subnet=str(form.get("subnet", "")),
        options={key: value for key, _, value in options},
        is_internal=form.get("internal", "") in TRUE_VALUES,
    )


class NetworkEntry(NamedTuple):
    """A definition in the router's list, which also has those of removed networks."""

    name: str
    key: str
    """The key of its isolated network."""
    definition: Definition
    hosts: tuple[str, ...] = ()
    """The nicknames of the hosts that have containers on it."""
    is_excluded: bool = False
    """Whether this host's `--only-networks` leaves it out."""

    def as_data(self) -> dict[str, object]:
        """The representation in JSON output."""
        return {
            "name": self.name,
            "subnet": self.definition.subnet,
            "ipRanges": self.definition.ip_ranges,
            "options": dict(self.definition.options),
            "internal": self.definition.is_internal,
            "hosts": list(self.hosts),
            "hostStates": None,  # only `weave network inspect` asks the hosts
        }


class NetworkList(NamedTuple):
    """The router's list, and the revision that changes with it."""

    revision: str
    entries: list[NetworkEntry]
    requested: frozenset[str] = frozenset()
    """The networks that this host's operator has asked for since the last list."""
    router_instance: str = ""
    """Changes when the router restarts."""


def encode_entries(entries: list[NetworkEntry]) -> list[dict[str, Any]]:
    return [
        {"name": entry.name, "key": entry.key, **encode_definition(entry.definition), "hosts": [*entry.hosts]}
        | ({"excluded": True} if entry.is_excluded else {})
        for entry in entries
    ]


def decode_entries(rows: object) -> list[NetworkEntry]:
    """Raises RouterError for malformed data."""
    try:
        return [
            NetworkEntry(
                row["name"].text(),
                row["key"].text(),
                decode_definition(row),
                row["hosts"].texts(),
                is_excluded=row.get("excluded", False).boolean(),
            )
            for row in Json(rows).elements()
        ]
    except (JsonError, UsageError) as error:
        raise RouterError(f"the router returned an invalid list of networks: {error}") from error
