"""Finds names that Docker resolves to an address which `--isolate-containers` blocks."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from typing import Final

from weave_cli.base.fixes import advise
from weave_cli.diagnosis.findings import Finding, warning
from weave_cli.net.addresses import format_address
from weave_cli.router_api.container_records import ContainerRecord, EndpointRecord

_WHY: Final = "Docker answers for containers on this host itself, and connections to that address fail"


def find_blocked_names(
    client: ContainerRecord,
    local: Sequence[ContainerRecord],
    known: Sequence[ContainerRecord],
    resolve: Callable[[str], Sequence[str]],
) -> Iterator[Finding]:
    """Warn where a blocked address of a `local` container hides a `known` one that the client can reach."""
    networks = {endpoint.network_id for endpoint in client.endpoints}
    reachable = {
        name: endpoint
        for record in known
        for endpoint in record.endpoints
        if record.id != client.id
        and endpoint.network_id in networks
        and not endpoint.is_blocked_for(client.endpoints)
        for name in endpoint.names
    }
    for other in local:
        for blocked in other.endpoints:
            if other.id == client.id or not blocked.is_blocked_for(client.endpoints):
                continue
            address = format_address(blocked.addresses[0])
            # The shortest name is usually that of the service.
            for name in sorted(reachable.keys() & blocked.names, key=len):
                if address in resolve(name):
                    yield _explain(client, other, name, blocked, reachable[name])
                    break


def _explain(
    client: ContainerRecord,
    other: ContainerRecord,
    name: str,
    blocked: EndpointRecord,
    wanted: EndpointRecord,
) -> Finding:
    seen = (
        f"container {client.name} resolves {name} to {other.name} on network {blocked.network_name},"
        " where it reaches only hubs"
    )
    networks = {endpoint.network_id for endpoint in other.endpoints} - {blocked.network_id}
    if wanted.network_id in networks:
        fix = advise(
            f"connect {client.name} to {wanted.network_name} with 'gw_priority: 1' (Docker 28 or later),"
            f" or recreate the networks so that only {blocked.network_name} is --internal"
        )
    else:
        fix = advise(f"rename {name} of {other.name}: it hides a container on network {wanted.network_name}")
    return warning("containers.blocked-name", seen, why=_WHY, fix=fix)
