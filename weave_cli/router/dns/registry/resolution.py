"""The values that the DNS server and the resolver of names exchange."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Final, NamedTuple

from weave_cli.net.addresses import is_address6
from weave_cli.router.dns.registry.filters import Subnets


@dataclass(frozen=True, slots=True, eq=False)
class Client:
    """The sender of a query. It is a key of the response cache, and compared by identity for speed."""

    subnets: Subnets = ()
    interfaces: tuple[str, ...] = ()
    """The host ends of its veth pairs on weave networks."""
    is_new: bool = False
    """Whether the client has only just been seen with these interfaces."""

    @property
    def is_container(self) -> bool:
        return bool(self.subnets)

    @property
    def is_outside_weave(self) -> bool:
        """Whether this is a container on none of weave's networks."""
        return self.is_container and not self.interfaces

    def is_like(self, other: Client) -> bool:
        return (self.subnets, self.interfaces, self.is_new) == (other.subnets, other.interfaces, other.is_new)


#: This host, another machine, or a container that cannot be identified.
UNKNOWN_CLIENT: Final = Client()


class Question(NamedTuple):
    name: str
    """The absolute name, in presentation format."""
    ipv6: bool | None = False
    """The family of the wanted addresses; None if the query is for another record type."""
    is_in_domain: bool = True
    is_short: bool = False
    """The query had a single label, to which the domain was added."""
    skips_aliases: bool = False
    """An alias such as example.com must not hide the records that mail and certificates depend on."""

    def wants(self, address: int) -> bool:
        return is_address6(address) == self.ipv6


class Resolution(NamedTuple):
    addresses: Sequence[int] | None
    """The addresses of the wanted family; None if the name does not exist for this client."""
    client: Client | None = None
    """The client for which the result is valid; None for all clients."""
    is_pending: bool = False
    """The client's networks are not known yet, so the name may exist after all."""
    has_descendants: bool = False
    """The name has no addresses itself, but names below it do, so it must not get NXDOMAIN (RFC 8020)."""
    is_reserved: bool = False
    """The name has no addresses now, but is one of the client's networks, so it must not be forwarded."""


class ReverseName(NamedTuple):
    """The absolute name of an address, if it has one. The other fields are those of a Resolution."""

    name: str | None
    client: Client | None = None
    is_pending: bool = False
