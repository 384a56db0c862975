"""Computes the DNS names that a container should have, and reads those that are registered."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass, field

from weave_cli.engine.container_values import CONTAINER_ID, RunningContainer
from weave_cli.router_api.aio import AsyncRouterClient


@dataclass(frozen=True, slots=True, order=True)
class DnsName:
    """A container's name at one of its addresses; `fqdn` is lower case and ends in a dot."""

    container: str
    address: int
    fqdn: str
    local_subnet: str = ""
    """The address's subnet if its network is local to this host. Such a name is not shared with peers."""
    is_hostname: bool = field(default=False, compare=False)
    """Whether this is the container's hostname, which reverse lookups return."""


def make_names(
    container: RunningContainer,
    address: int,
    domain: str,
    extra_names: Iterable[str] = (),
    local_subnet: str = "",
) -> set[DnsName]:
    """The names that `weave attach` registers plus `extra_names`, limited to those within the domain.

    domain: with trailing dot.
    """
    suffix = f".{domain.lower()}"
    hostname = absolute(container.fqdn or "")
    return {
        DnsName(container.id, address, fqdn, local_subnet, is_hostname=fqdn == hostname)
        for fqdn in map(absolute, (*container.list_names(domain), *extra_names))
        if fqdn.endswith(suffix) and fqdn != suffix
    }


async def read_registered(router: AsyncRouterClient) -> frozenset[DnsName]:
    """Names of containers that were registered on this host, by daemons or by commands."""
    own_name = await router.own_name()
    return frozenset(
        DnsName(record.container, record.address, absolute(record.fqdn), record.local_subnet)
        for record in await router.list_names()
        if record.origin == own_name and CONTAINER_ID.fullmatch(record.container)
    )


def absolute(name: str) -> str:
    """Return a DNS name in lower case with one trailing dot, for comparisons."""
    return f"{name.lower().rstrip('.')}."
