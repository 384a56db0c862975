"""What a host with `--only-networks` accepts from other hosts. No I/O.

Three modules enforce the limit:

1. router/datapath/isolated_networks.py creates devices only for the listed networks.
2. host/devices/uplink_filters.py filters each device that leads to other hosts, before it is brought up.
3. router/dns/records/limited_resolver.py decides which names other hosts can define.

The plugin and the commands also reject other networks, but only so that they can print the fix.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from typing import Final, NamedTuple

from weave_cli.base.errors import UsageError
from weave_cli.net.addresses import Cidr, parse_any_cidr
from weave_cli.net.chosen_ranges import FALLBACK_RANGE, PREFERRED_RANGE
from weave_cli.net.container_isolation import KEY_PREFIX
from weave_cli.net.ipv6 import parse_subnet6
from weave_cli.net.network_definition import Definition, read_subnet
from weave_cli.net.only_networks import Use, describe_refusal

#: The subnets whose packets other hosts may send into a network: none if empty, and any frame if None.
Admitted = tuple[Cidr, ...] | None

#: Weave chooses subnets from these ranges, which are not routed on the internet.
_USUAL_RANGES: Final = (PREFERRED_RANGE, FALLBACK_RANGE, parse_any_cidr("fd00::/8"))


class ListedNetwork(NamedTuple):
    name: str
    key: str
    subnets: tuple[Cidr, ...]
    """The IPv4 subnet, and the IPv6 subnet if it has one."""

    @property
    def id(self) -> str:
        """The ID of the network in container records."""
        return f"key:{self.key}"

    @property
    def zone(self) -> str:
        """The part of weaveDNS's domain in which other hosts can define names for this network."""
        return self.name.lower().removesuffix(".")

    def has_name(self, name: str) -> bool:
        """Whether a name, in lower case and without the domain, is below the network's zone."""
        return name.endswith(f".{self.zone}")

    def admits(self, address: int) -> bool:
        """Whether a name in the network's zone may resolve to this address."""
        return any(address in subnet.network for subnet in self.subnets)


class NetworkLimit:
    """The listed networks that have a definition. One thread updates it, and any thread may read it."""

    def __init__(self, names: Sequence[str] = ()) -> None:
        #: Empty on a host without the option.
        self.names = names
        self.networks: Sequence[ListedNetwork] = ()

    def update(self, accepted: Mapping[str, Definition]) -> None:
        """Follow the definitions that this host has accepted."""
        known = ((name, accepted[name]) for name in self.names if name in accepted)
        self.networks = [
            _describe(name, definition) for name, definition in known if not definition.is_removed
        ]

    def find_admitted(self, key: str = "") -> Admitted:
        """What the isolated network with this key accepts; without a key, the automatic network."""
        if not self.names:
            return None
        return next((network.subnets for network in self.networks if network.key == key), ())

    def may_block(self, subnet: Cidr) -> bool:
        """Whether a network may keep this subnet from the default route. Other hosts choose the subnets."""
        first, last = subnet.network.start, subnet.network.end - 1
        return not self.names or any(first in own.network and last in own.network for own in _USUAL_RANGES)

    def refuse(self, use: Use) -> None:
        """Raise UsageError on a host with the option."""
        if self.names:
            raise describe_refusal(use, self.names)


def list_keys(names: Iterable[str]) -> set[str]:
    """The keys that shared networks with these names can have. No definition can choose another one."""
    return {f"{prefix}{name}" for name in names for prefix in ("name:", KEY_PREFIX)}


def list_subnets(definition: Definition) -> tuple[Cidr, ...]:
    """Return a network's IPv4 subnet, and its IPv6 subnet if it has one."""
    subnets = [read_subnet(definition.subnet)]
    with suppress(UsageError):  # no IPv6
        subnets.append(parse_subnet6(definition.subnet6))
    return tuple(subnets)


def _describe(name: str, definition: Definition) -> ListedNetwork:
    prefix = KEY_PREFIX if definition.isolates_containers else "name:"
    return ListedNetwork(name, f"{prefix}{name}", list_subnets(definition))
