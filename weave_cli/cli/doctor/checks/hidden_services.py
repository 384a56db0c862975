"""Finds Compose services whose name Docker resolves to a container of another project on this host."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence

from weave_cli.base.fixes import advise
from weave_cli.diagnosis.findings import Finding, note
from weave_cli.net.addresses import format_address
from weave_cli.router_api.container_records import ContainerRecord, EndpointRecord


def find_hidden_services(
    client: ContainerRecord,
    local: Sequence[ContainerRecord],
    known: Sequence[ContainerRecord],
    resolve: Callable[[str], Sequence[str]],
) -> Iterator[Finding]:
    """Note where a `local` container hides a `known` service of the client's project.

    The client may never use that name, so this is only a note.
    """
    if not client.project:
        return
    services = {
        record.service: record
        for record in known
        if record.project == client.project
        and record.service != client.service
        and _list_named(client, record, record.service)
    }
    foreign = [record for record in local if record.project != client.project]
    for name, own in sorted(services.items()):
        for other in foreign:
            addresses = {
                format_address(endpoint.addresses[0]) for endpoint in _list_named(client, other, name)
            }
            if addresses and addresses.intersection(resolve(name)):
                yield note(
                    "containers.other-project",
                    f"container {client.name} resolves {name} to {other.name},"
                    f" not to {own.name} of its own project",
                    why="Docker answers for containers on this host itself, whatever their project",
                    fix=advise(_advise(client, own, known)),
                )


def _advise(client: ContainerRecord, own: ContainerRecord, known: Sequence[ContainerRecord]) -> str:
    foreign = [record for record in known if record.project != client.project]
    taken = {e.network_id for record in foreign for e in _list_named(client, record, own.service)}
    free = {endpoint.network_id for endpoint in _list_named(client, own, own.service)} - taken
    names = [f"{own.service}.{e.network_name}" for e in client.endpoints if e.network_id in free]
    if not any(_list_named(client, record, own.name) for record in foreign):
        names.append(own.name)
    if names:
        return f"In {client.name}, use the name {names[0]}."
    return f"Give {own.name} an alias that no other project has, and use that in {client.name}."


def _list_named(client: ContainerRecord, record: ContainerRecord, name: str) -> list[EndpointRecord]:
    """The container's endpoints that have the name, and that the client can reach."""
    networks = {endpoint.network_id for endpoint in client.endpoints}
    return [
        endpoint
        for endpoint in record.endpoints
        if endpoint.network_id in networks
        and name in endpoint.names
        and not endpoint.is_blocked_for(client.endpoints)
    ]
