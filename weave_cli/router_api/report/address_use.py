"""Addresses that containers and the host have, compared with what the router has recorded for them. No I/O.

The router loses its records with its database. Other containers, here or on other hosts, may then get the
same addresses.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass
from enum import Enum, auto
from typing import Final

from weave_cli.net.addresses import Cidr, format_address, parse_address, parse_cidr
from weave_cli.router_api.report.reports import Ipam, RingEntry

#: Owner of addresses that the router found in use after it lost data, until their containers are known.
RECOVERED_OWNER: Final = "weave:recovered"


class GivenBy(Enum):
    """Who gave the address, and so who can replace it."""

    DOCKER = auto()
    """A Docker network with addresses of the router."""
    ATTACH = auto()
    """`weave attach` or the proxy."""
    EXPOSE = auto()


@dataclass(frozen=True, slots=True, kw_only=True)
class UsedAddress:
    """An address of a running container or of the host."""

    cidr: Cidr
    owner: str
    """Under which the router records it."""
    container: str
    """Its name; empty for the host."""
    given_by: GivenBy
    network: str = ""
    """The Docker network that gave it."""
    is_fixed: bool = False
    """The container was created or connected with `--ip`, and Docker insists on this address."""

    @property
    def ip(self) -> str:
        return format_address(self.cidr.address)

    @property
    def user(self) -> str:
        return f"container {self.container}" if self.container else "this host"

    @property
    def replacement(self) -> str:
        """The commands that give the user another address."""
        match self.given_by:
            case GivenBy.ATTACH:
                return f"weave detach {self.cidr} {self.container} && weave attach {self.container}"
            case GivenBy.EXPOSE:
                return f"weave hide {self.cidr} && weave expose"
        if self.is_fixed:
            names = f"{self.network} {self.container}"
            return f"docker network disconnect {names} && docker network connect {names}"
        return f"docker restart {self.container}"

    @property
    def registration(self) -> str:
        """The command that tells the router of the address."""
        match self.given_by:
            case GivenBy.ATTACH:
                return f"weave attach {self.cidr} {self.container}"
            case GivenBy.EXPOSE:
                return f"weave expose {self.cidr}"
        return f"docker restart {self.container}"


@dataclass(frozen=True, slots=True, kw_only=True)
class UnrecordedAddress:
    """An address of the allocation range that is in use here, while the router has no record of that."""

    used: UsedAddress
    holder: str | None
    """The other host that this part of the range belongs to; None if it is this host's."""


def find_unrecorded(
    used: Iterable[UsedAddress],
    owned: Mapping[str, Iterable[Cidr]],
    ipam: Ipam,
    us: str,
    *,
    outside: Mapping[Cidr, Cidr],
) -> Iterator[UnrecordedAddress]:
    """None before the range is divided: the router then waits with its records.

    owned: what the router has recorded, by owner. us: the name of this host's router. outside: subnets
    outside the range, with the part of it that their addresses are allocated from.
    """
    recorded = {cidr.address for cidrs in owned.values() for cidr in cidrs}
    whole = parse_cidr(ipam["Range"]).network
    for one in used:
        allocated = _find_allocated(one.cidr.address, outside)
        if allocated in whole and one.cidr.address not in recorded:
            entry = find_entry(ipam, allocated)
            if entry is not None:
                holder = None if entry["Peer"] == us else entry["Nickname"] or entry["Peer"]
                yield UnrecordedAddress(used=one, holder=holder)


def _find_allocated(address: int, outside: Mapping[Cidr, Cidr]) -> int:
    for subnet, part in outside.items():
        if address in subnet.network:
            return address - subnet.address + part.address
    return address


def find_shared(used: Iterable[UsedAddress]) -> Iterator[tuple[UsedAddress, UsedAddress]]:
    """Pairs of users on this host with the same address."""
    first: dict[int, UsedAddress] = {}
    for one in used:
        before = first.setdefault(one.cidr.address, one)
        if before.container != one.container:
            yield before, one


def find_entry(ipam: Ipam, address: int) -> RingEntry | None:
    """The stretch of the range that an address is in; None before the range is divided."""
    whole = parse_cidr(ipam["Range"]).network
    for entry in ipam["Entries"] or ():
        # The last stretch may go on at the beginning of the range.
        if (address - parse_address(entry["Token"])) % whole.size < entry["Size"]:
            return entry
    return None
