"""Derives the names in weaveDNS's domain from a container's record. No I/O."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import suppress
from typing import NamedTuple

from weave_cli.base.errors import UsageError
from weave_cli.net.addresses import Address, Cidr
from weave_cli.net.dns_names import check_dns_name
from weave_cli.router.dns.registry.entries import fold_name, is_in_domain
from weave_cli.router_api.container_records import ContainerRecord, DomainNames


class DerivedName(NamedTuple):
    fqdn: str
    address: Address
    local_subnet: Cidr | None
    is_hostname: bool


class Difference(NamedTuple):
    """What the registry must do when one record of a container replaces another."""

    lost_addresses: list[Address]
    """All of the container's names for these end, because another container may get the address."""
    removed: list[DerivedName]
    added: list[DerivedName]
    kept: list[DerivedName]
    """Both records have these. They are not added, so one stays away after `weave dns-remove`."""


def compare_names(old: ContainerRecord | None, new: ContainerRecord | None, domain: str) -> Difference:
    before, after = _derive_names(old, domain), _derive_names(new, domain)
    lost = _list_addresses(old) - _list_addresses(new)
    # An address stays local while it has a local name, so a name whose subnet changes is removed first.
    subnets = {key: name.local_subnet for key, name in after.items()}
    ended = (name for key, name in before.items() if (key, name.local_subnet) not in subnets.items())
    return Difference(
        lost_addresses=sorted(lost),
        removed=[name for name in ended if name.address not in lost],
        added=[name for key, name in after.items() if before.get(key) != name],
        kept=[name for key, name in after.items() if before.get(key) == name],
    )


def _list_addresses(record: ContainerRecord | None) -> set[Address]:
    endpoints = record.endpoints if record else ()
    return {Address(address) for endpoint in endpoints for address in endpoint.addresses}


def _derive_names(record: ContainerRecord | None, domain: str) -> dict[tuple[str, int], DerivedName]:
    """Return the names by their folded form and address."""
    names: dict[tuple[str, int], DerivedName] = {}
    for entry in (record and record.domain_names) or ():
        for fqdn in _qualify(entry, domain):
            name = DerivedName(fqdn, Address(entry.address), entry.local_subnet, fqdn == entry.hostname)
            names.setdefault((fold_name(fqdn), entry.address), name)
    return names


def _qualify(entry: DomainNames, domain: str) -> Iterator[str]:
    """Skip the names that are invalid or outside the domain. Docker accepts any text as an alias.

    Only a hostname may be the domain itself.
    """
    for name in (entry.hostname, *entry.names):
        fqdn = name if name.endswith(".") else f"{name}.{domain}"
        is_allowed = name == entry.hostname or fold_name(fqdn) != fold_name(domain)
        if is_allowed and is_in_domain(fqdn, domain) and not fqdn.startswith("."):
            with suppress(UsageError):
                check_dns_name(fqdn)
                yield fqdn
