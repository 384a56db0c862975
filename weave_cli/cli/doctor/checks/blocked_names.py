"""Finds names that Docker resolves to an address which `--isolate-containers` blocks.

Docker answers for the containers of its own host without asking weaveDNS. Its choice among several networks
differs between releases, so the check queries it.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from functools import partial
from typing import Final

from weave_cli.attach.records import NameScope, list_name_scopes
from weave_cli.cli.doctor.context import CheckContext
from weave_cli.cli.doctor.findings import Finding, warning
from weave_cli.engine.facts import RunningContainer
from weave_cli.host.netlink.netns import call_in_namespace
from weave_cli.net.addresses import format_address, parse_address
from weave_cli.net.roles import Role
from weave_cli.router_api.container_records import ContainerRecord, EndpointRecord, parse_record
from weave_cli.router_api.dns_client import InvalidNameError, InvalidResponseError, resolve_addresses

_DOCKER_DNS: Final = "127.0.0.11"
_TIMEOUT_S: Final = 2.0
_WHY: Final = "Docker answers for containers on this host itself, and connections to that address fail"


def check_blocked_names(context: CheckContext, containers: Sequence[RunningContainer]) -> Iterator[Finding]:
    scopes = list_name_scopes(context.docker)
    if not any(scope.isolates_containers for scope in scopes.values()):
        return
    local = [_describe(container, scopes) for container in containers]
    dns = context.report.get("DNS") if context.report else None
    known = [*local, *map(parse_record, dns.get("Containers", ()) if dns else ())]
    for container, client in zip(containers, local, strict=True):
        yield from find_blocked_names(client, local, known, partial(_resolve, container.pid))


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
        fix = (
            f"# connect {client.name} to {wanted.network_name} with 'gw_priority: 1' (Docker 28 or later),"
            f" or recreate the networks so that only {blocked.network_name} is --internal"
        )
    else:
        fix = f"# rename {name} of {other.name}: it hides a container on network {wanted.network_name}"
    return warning("containers.blocked-name", seen, why=_WHY, fix=fix)


def _describe(container: RunningContainer, scopes: Mapping[str, NameScope]) -> ContainerRecord:
    """Build a record that, unlike weaveDNS's, also has the networks of other drivers."""
    endpoints = []
    for endpoint in container.endpoints:
        scope = scopes.get(endpoint.network_id)
        # Docker resolves no names on its default network.
        if endpoint.address and endpoint.network_name != "bridge":
            endpoints.append(
                EndpointRecord(
                    network_id=scope.id if scope else endpoint.network_id,
                    network_name=endpoint.network_name,
                    addresses=(parse_address(endpoint.address),),
                    names=(container.name, *endpoint.aliases, *endpoint.dns_names),
                    role=scope.read_role(endpoint) if scope else Role.NONE,
                )
            )
    return ContainerRecord(container.id, container.name, endpoints=tuple(endpoints))


def _resolve(pid: int, name: str) -> Sequence[str]:
    try:
        return call_in_namespace(pid, partial(resolve_addresses, name, _DOCKER_DNS, timeout_s=_TIMEOUT_S))
    except (OSError, InvalidNameError, InvalidResponseError):  # it has stopped, or this is no DNS name
        return ()
