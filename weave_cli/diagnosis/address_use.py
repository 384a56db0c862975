"""Compares the addresses that containers and the host use with the router's records. No I/O.

If the router loses its database, it may allocate these addresses again, here or on other hosts.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass
from enum import Enum, auto
from typing import Final

from weave_cli.net.addresses import Cidr, format_address, parse_address, parse_cidr
from weave_cli.router_api.report.ipam import Ipam, RingEntry

#: Owner of addresses that the router found in use after it lost data, until their containers are known.
RECOVERED_OWNER: Final = "weave:recovered"


class AddressSource(Enum):
    """What assigned the address, which determines how to replace it."""

    DOCKER = auto()
    """A Docker network whose addresses come from the router."""
    ATTACH = auto()
    """`weave attach` or the proxy."""
    EXPOSE = auto()


@dataclass(frozen=True, slots=True, kw_only=True)
class UsedAddress:
    """An address of a running container or of the host."""

    cidr: Cidr
    owner: str
    """The ID under which the router records the address."""
    container: str
    """The container's name; empty for the host."""
    assigned_by: AddressSource
    network: str = ""
    """The Docker network that assigned the address."""
    is_fixed: bool = False
    """The container was created or connected with `--ip`, so Docker keeps this address."""
    connect_options: tuple[str, ...] = ()
    """For a fixed address: the options of `docker network connect` that restore the other settings."""

    @property
    def ip(self) -> str:
        return format_address(self.cidr.address)

    @property
    def user(self) -> str:
        return f"container {self.container}" if self.container else "this host"


@dataclass(frozen=True, slots=True, kw_only=True)
class UnrecordedAddress:
    """An address in the address range that is in use on this host, but unknown to the router."""

    used: UsedAddress
    holder: str | None
    """The other host that owns this part of the range; None if this host owns it."""


def find_unrecorded(
    used: Iterable[UsedAddress],
    owned: Mapping[str, Iterable[Cidr]],
    ipam: Ipam,
    us: str,
    *,
    outside: Mapping[Cidr, Cidr],
) -> Iterator[UnrecordedAddress]:
    """Yield the addresses that are in use on this host, but unknown to the router.

    There are none before the range is divided, because the router defers its records until then.

    `owned` has the router's records by owner, and `us` is this router's peer name. `outside` maps subnets
    outside the range to the part of the range that their addresses are allocated from.
    """
    recorded = {cidr.address for cidrs in owned.values() for cidr in cidrs}
    ip_range = parse_cidr(ipam["Range"]).network
    for use in used:
        allocated = _find_allocated(use.cidr.address, outside)
        if allocated in ip_range and use.cidr.address not in recorded:
            entry = find_entry(ipam, allocated)
            if entry is not None:
                holder = None if entry["Peer"] == us else entry["Nickname"] or entry["Peer"]
                yield UnrecordedAddress(used=use, holder=holder)


def _find_allocated(address: int, outside: Mapping[Cidr, Cidr]) -> int:
    for subnet, part in outside.items():
        if address in subnet.network:
            return address - subnet.address + part.address
    return address


def find_shared(used: Iterable[UsedAddress]) -> Iterator[tuple[UsedAddress, UsedAddress]]:
    """Yield pairs of containers (or the host) that have the same address."""
    first: dict[int, UsedAddress] = {}
    for use in used:
        earlier = first.setdefault(use.cidr.address, use)
        if earlier.container != use.container:
            yield earlier, use


def find_entry(ipam: Ipam, address: int) -> RingEntry | None:
    """Return the ring entry that contains an address; None before the range is divided."""
    ip_range = parse_cidr(ipam["Range"]).network
    for entry in ipam["Entries"] or ():
        # The last entry may wrap around to the start of the range.
        if (address - parse_address(entry["Token"])) % ip_range.size < entry["Size"]:
            return entry
    return None
