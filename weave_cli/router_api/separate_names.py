"""Registers a record's names one by one, with a router that takes none from the record. No I/O.

The last release's router runs until an upgrade has succeeded. Until then, commands already use the new files,
and so does a plugin that systemd restarts.
"""

from __future__ import annotations

from collections.abc import Iterator, Set
from typing import NamedTuple

from weave_cli.router_api.container_records import ContainerRecord
from weave_cli.router_api.endpoints import Call, add_name, remove_names


class Name(NamedTuple):
    address: int
    fqdn: str


def list_names(record: ContainerRecord, domain: str | None) -> set[Name]:
    """Omit the names that must stay on this host, because `add_name` sends a name to all hosts."""
    return {
        Name(entry.address, name if name.endswith(".") else f"{name}.{domain}")
        for entry in record.domain_names or ()
        for name in (entry.hostname, *entry.names)
        if name and domain and entry.local_subnet is None
    }


def list_changes(container_id: str, old: Set[Name], new: Set[Name]) -> Iterator[Call[None]]:
    """An address that has lost all of these names also loses those from `weave dns-add`."""
    kept = {name.address for name in new}
    for address, fqdn in sorted(old - new):
        yield remove_names(container_id, address, fqdn=fqdn if address in kept else None)
    for address, fqdn in sorted(new - old):
        yield add_name(container_id, address, fqdn)
