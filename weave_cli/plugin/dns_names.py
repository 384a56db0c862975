"""A container's DNS names: those that it should have, by what Docker knows of it, and those it has."""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field

from weave_cli.addresses import parse_address
from weave_cli.api.aio import AsyncRouterClient
from weave_cli.containers.attachments import AttachedContainer
from weave_cli.plugin.network_scope import LocalSubnets, find_subnet

CONTAINER_ID = re.compile(r"[0-9a-f]{64}")


@dataclass(frozen=True, slots=True, kw_only=True, order=True)
class DnsName:
    """A container's name at one of its addresses; `fqdn` is lower case and ends in a dot."""

    container: str
    address: int
    fqdn: str
    local_subnet: str = ""
    """Of the address, if its network exists on this host only: the name stays on this host then."""
    is_hostname: bool = field(default=False, compare=False)
    """It is the container's own host name, which is the answer to reverse look-ups."""


def wanted_names(
    container: AttachedContainer, networks: Mapping[str, LocalSubnets], domain: str
) -> frozenset[DnsName]:
    """Names on Docker networks: host name, container name, compose service and network aliases within the
    domain.

    networks: those that register names, by id; domain: with trailing dot. Empty unless the container
    runs.
    """
    if not container.is_running:
        return frozenset()
    suffix = f".{domain.lower()}"
    found: set[DnsName] = set()
    for attachment in container.attachments:
        if attachment.network_id not in networks or not attachment.address:
            continue
        words = (
            _hostname(container),
            f"{container.name}{suffix}",
            f"{container.service}{suffix}",
            *attachment.aliases,
        )
        address = parse_address(attachment.address)
        subnet = find_subnet(networks[attachment.network_id], address)
        local_subnet = "" if subnet is None else str(subnet)
        for fqdn in map(absolute, words):
            if fqdn.endswith(suffix) and fqdn != suffix:
                found.add(
                    DnsName(
                        container=container.id,
                        address=address,
                        fqdn=fqdn,
                        local_subnet=local_subnet,
                        is_hostname=fqdn == absolute(_hostname(container)),
                    )
                )
    return frozenset(found)


def attached_names(container: AttachedContainer, addresses: Iterable[int], domain: str) -> frozenset[DnsName]:
    """Names for addresses from `weave attach`: the host name, with the proxy the container name too."""
    if not container.is_running:
        return frozenset()
    suffix = f".{domain.lower()}"
    words = [_hostname(container)]
    if container.is_proxied:
        words.append(f"{container.name}{suffix}")
    names = [fqdn for fqdn in map(absolute, words) if fqdn.endswith(suffix) and fqdn != suffix]
    return frozenset(
        DnsName(
            container=container.id,
            address=address,
            fqdn=fqdn,
            is_hostname=fqdn == absolute(_hostname(container)),
        )
        for address in addresses
        for fqdn in names
    )


def _hostname(container: AttachedContainer) -> str:
    return f"{container.hostname}.{container.domainname}" if container.domainname else container.hostname


async def read_registered(router: AsyncRouterClient) -> frozenset[DnsName]:
    """Names of containers that were registered on this host, by the plugin or by commands."""
    own = await router.own_name()
    return frozenset(
        DnsName(
            container=record.container,
            address=record.address,
            fqdn=absolute(record.fqdn),
            local_subnet=record.local_subnet,
        )
        for record in await router.list_names()
        if record.origin == own and CONTAINER_ID.fullmatch(record.container)
    )


def absolute(name: str) -> str:
    """Lower case with one trailing dot, for comparing names."""
    return f"{name.lower().rstrip('.')}."
