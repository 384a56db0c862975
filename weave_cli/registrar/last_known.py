"""Describes a container that Docker cannot inspect now, so that it keeps its names and its record. No I/O."""

from __future__ import annotations

from dataclasses import replace

from weave_cli.base.constants import HOST_LINK_PREFIX, host_link
from weave_cli.engine.container_values import RunningContainer
from weave_cli.router_api.container_records import ContainerRecord


def add_inspection(listed: RunningContainer, inspected: RunningContainer) -> RunningContainer:
    """Complete what Docker's list says with an earlier inspection, or with what Docker has saved."""
    known = {endpoint.id: endpoint for endpoint in inspected.endpoints}
    endpoints = tuple(known.get(endpoint.id, endpoint) for endpoint in listed.endpoints)
    health = inspected.health if inspected.is_health_presumed else listed.health
    return replace(inspected, name=listed.name, health=health, endpoints=endpoints)


def add_record(listed: RunningContainer, record: ContainerRecord) -> RunningContainer:
    """Complete what Docker's list says with the record that another process has put."""
    known = {endpoint.interface: endpoint for endpoint in record.endpoints}
    entries = record.domain_names or ()
    aliases = {
        entry.address: tuple(name.removesuffix(".") for name in entry.names if name.endswith("."))
        for entry in entries
    }
    endpoints = []
    for endpoint in listed.endpoints:
        if recorded := known.get(host_link(endpoint.id)):
            links = tuple(f"{target}:{alias}" for alias, target in recorded.links)
            own = next((aliases[address] for address in recorded.addresses if address in aliases), ())
            endpoints.append(endpoint._replace(aliases=own, dns_names=recorded.names, links=links))
        else:
            endpoints.append(endpoint)
    pids = filter(str.isdecimal, (interface.removeprefix(HOST_LINK_PREFIX) for interface in known))
    hostname = entries[-1].hostname if entries else ""
    return replace(listed, pid=int(next(pids, 0)), hostname=hostname, endpoints=tuple(endpoints))
