"""A container's DNS names: those that it should have, by what Docker knows of it, and those it has."""

from __future__ import annotations

import re
from collections.abc import Iterable
from dataclasses import dataclass, field

from weave_cli.engine.facts import RunningContainer
from weave_cli.router_api.aio import AsyncRouterClient

CONTAINER_ID = re.compile(r"[0-9a-f]{64}")


@dataclass(frozen=True, slots=True, order=True)
class DnsName:
    """A container's name at one of its addresses; `fqdn` is lower case and ends in a dot."""

    container: str
    address: int
    fqdn: str
    local_subnet: str = ""
    """Of the address, if its network exists on this host only: the name stays on this host then."""
    is_hostname: bool = field(default=False, compare=False)
    """It is the container's own host name, which is the answer to reverse look-ups."""


def make_names(
    container: RunningContainer, address: int, domain: str, more: Iterable[str] = (), local_subnet: str = ""
) -> set[DnsName]:
    """The names that `weave attach` gives, and `more`, as far as they are within the domain.

    domain: with trailing dot.
    """
    suffix, hostname = f".{domain.lower()}", absolute(container.fqdn or "")
    return {
        DnsName(container.id, address, fqdn, local_subnet, is_hostname=fqdn == hostname)
        for fqdn in map(absolute, (*container.list_names(domain), *more))
        if fqdn.endswith(suffix) and fqdn != suffix
    }


async def read_registered(router: AsyncRouterClient) -> frozenset[DnsName]:
    """Names of containers that were registered on this host, by daemons or by commands."""
    own = await router.own_name()
    return frozenset(
        DnsName(record.container, record.address, absolute(record.fqdn), record.local_subnet)
        for record in await router.list_names()
        if record.origin == own and CONTAINER_ID.fullmatch(record.container)
    )


def absolute(name: str) -> str:
    """Lower case with one trailing dot, for comparing names."""
    return f"{name.lower().rstrip('.')}."
