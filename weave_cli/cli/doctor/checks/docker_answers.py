"""Checks what Docker's embedded DNS answers for the containers of this host.

Docker answers for them without asking weaveDNS. Its choice among several networks differs between releases,
so the checks query it.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from functools import cache, partial
from typing import Final

from weave_cli.attach.records import NameScope, list_name_scopes, read_project
from weave_cli.cli.doctor.checks.blocked_names import find_blocked_names
from weave_cli.cli.doctor.checks.docker_dns import list_values, searches_networks
from weave_cli.cli.doctor.checks.doubled_services import explain_double, find_doubles
from weave_cli.cli.doctor.checks.hidden_services import find_hidden_services
from weave_cli.cli.doctor.checks.leftover_services import check_leftover_services
from weave_cli.cli.doctor.container_files import read_resolv_conf
from weave_cli.cli.doctor.context import CheckContext
from weave_cli.diagnosis.findings import Finding
from weave_cli.diagnosis.limited_names import read_names
from weave_cli.engine.container_values import RunningContainer
from weave_cli.engine.lookup import inspect_listed, list_container_rows
from weave_cli.host.netlink.netns import call_in_namespace
from weave_cli.net.addresses import parse_address
from weave_cli.net.roles import Role
from weave_cli.router_api.container_records import ContainerRecord, EndpointRecord, parse_record
from weave_cli.router_api.dns_client import InvalidNameError, InvalidResponseError, resolve_addresses

_DOCKER_DNS: Final = "127.0.0.11"
_TIMEOUT_S: Final = 2.0


def check_docker_answers(context: CheckContext, containers: Sequence[RunningContainer]) -> Iterator[Finding]:
    scopes = list_name_scopes(context.docker)
    has_spokes = any(scope.isolates_containers for scope in scopes.values())
    local = [_describe(container, scopes) for container in containers]
    dns = read_names(context.report) if context.report else None
    known = [*local, *map(parse_record, dns.get("Containers", ()) if dns else ())]
    doubles = find_doubles(list_container_rows(context.docker), _list_records(context))
    yield from (explain_double(*pair) for pair in doubles)
    # No advice may lead a client to one of those copies, because it may be empty.
    doubled = {record.id for pair in doubles for record in pair}
    unique = [record for record in known if record.id not in doubled]
    for container, client in zip(containers, local, strict=True):
        resolve = cache(partial(_resolve, container.pid))
        if has_spokes:
            yield from find_blocked_names(client, local, known, resolve)
        if any(endpoint.network_id in scopes for endpoint in container.endpoints):
            hidden = list(find_hidden_services(client, local, unique, resolve))
            if hidden and not _searches_first(context, container):
                yield from hidden
    yield from check_leftover_services(context)


def _searches_first(context: CheckContext, container: RunningContainer) -> bool:
    """Such a container never asks Docker for the bare name of a service that runs."""
    details = inspect_listed(context.docker, container.id)
    return details is not None and searches_networks(list_values(read_resolv_conf(details), "search"))


def _list_records(context: CheckContext) -> list[ContainerRecord]:
    dns = context.report.get("DNS") if context.report else None
    return list(map(parse_record, dns.get("Containers", ()) if dns else ()))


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
    return ContainerRecord(
        container.id,
        container.name,
        service=container.compose_service,
        project=read_project(container.labels, is_hook=container.is_compose_hook),
        endpoints=tuple(endpoints),
    )


def _resolve(pid: int, name: str) -> Sequence[str]:
    try:
        return call_in_namespace(pid, partial(resolve_addresses, name, _DOCKER_DNS, timeout_s=_TIMEOUT_S))
    except (OSError, InvalidNameError, InvalidResponseError):  # it has stopped, or this is no DNS name
        return ()
