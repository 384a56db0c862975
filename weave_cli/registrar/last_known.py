"""Describes a container that Docker cannot inspect now, so that it keeps its names and its record. No I/O."""

from __future__ import annotations

from collections.abc import Set
from dataclasses import replace

from weave_cli.base.constants import HOST_LINK_PREFIX, host_link
from weave_cli.engine.container_values import RunningContainer
from weave_cli.registrar.dns_names import DnsName
from weave_cli.router_api.container_records import ContainerRecord


def add_inspection(listed: RunningContainer, inspected: RunningContainer) -> RunningContainer:
    """Complete what Docker's list says with an earlier inspection."""
    known = {endpoint.id: endpoint for endpoint in inspected.endpoints}
    endpoints = tuple(known.get(endpoint.id, endpoint) for endpoint in listed.endpoints)
    health = inspected.health if inspected.is_health_presumed else listed.health
    return replace(inspected, name=listed.name, health=health, endpoints=endpoints)


def add_record(listed: RunningContainer, record: ContainerRecord) -> RunningContainer:
    """Complete what Docker's list says with the record that another process has put."""
    known = {endpoint.interface: endpoint for endpoint in record.endpoints}
    endpoints = []
    for endpoint in listed.endpoints:
        if recorded := known.get(host_link(endpoint.id)):
            links = tuple(f"{target}:{alias}" for alias, target in recorded.links)
            endpoints.append(endpoint._replace(dns_names=recorded.names, links=links))
        else:
            endpoints.append(endpoint)
    pids = filter(str.isdecimal, (interface.removeprefix(HOST_LINK_PREFIX) for interface in known))
    return replace(listed, pid=int(next(pids, 0)), endpoints=tuple(endpoints))


def add_names(wanted: Set[DnsName], registered: Set[DnsName], addresses: Set[int]) -> Set[DnsName]:
    """Complete the wanted names with the registered ones for the addresses that the container still has."""
    subnets = {name.address: name.local_subnet for name in wanted}  # the journal does not store them
    kept = (name for name in registered if name.address in addresses)
    return {*wanted, *(replace(name, local_subnet=subnets.get(name.address, "")) for name in kept)}
