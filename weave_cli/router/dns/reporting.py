"""Builds weaveDNS's section of the report."""

from __future__ import annotations

from collections.abc import Iterable

from weave_cli.base.escaping import escape_line
from weave_cli.base.peer_names import format_peer_name
from weave_cli.net.addresses import format_address
from weave_cli.net.network_limit import NetworkLimit
from weave_cli.router.dns.records.own_service import list_hidden_containers
from weave_cli.router.dns.records.table import RecordTable, StoredRecord
from weave_cli.router.dns.registry.registry import NameRegistry
from weave_cli.router.dns.server.server import DnsServer
from weave_cli.router_api.container_records import ContainerRecord, format_record
from weave_cli.router_api.report.dns import Dns, DnsContainer, DnsNetwork


def report_names(registry: NameRegistry, server: DnsServer, records: RecordTable) -> Dns:
    return {
        "Domain": registry.domain,
        "Upstream": list(server.upstream_servers()),
        "Address": server.endpoint,
        "TTL": server.ttl,
        "Entries": [
            {
                "Hostname": escape_line(entry.hostname),
                "Origin": format_peer_name(entry.origin),
                "ContainerID": escape_line(entry.container_id),
                "Address": format_address(entry.address),
                "Version": entry.version,
                "Tombstone": entry.tombstone,
            }
            for entry in registry.entries()
        ],
        "Containers": report_containers(stored for stored in records if not stored.is_former),
        "Services": [
            {
                "Origin": format_peer_name(origin),
                "Project": escape_line(service.project),
                "Service": escape_line(service.name),
                "Networks": list(map(escape_line, service.networks)),
            }
            for origin, services in sorted(records.services.by_host.items())
            for service in sorted(services)
        ],
        "HiddenContainers": [
            {
                "Client": escape_line(client.name),
                "Service": escape_line(name),
                "Container": escape_line(container.name),
                "Project": escape_line(container.project),
            }
            for client, name, container in list_hidden_containers(records, registry.domain)
        ],
    }


def report_containers(records: Iterable[StoredRecord]) -> list[DnsContainer]:
    return [
        {
            **format_record(_escape_record(stored.record)),
            "Health": stored.record.health.value,
            "Origin": format_peer_name(stored.origin),
        }
        for stored in sorted(records, key=lambda stored: (stored.origin, stored.record.name))
    ]


def report_listed_networks(limit: NetworkLimit) -> list[DnsNetwork]:
    return [
        {"Name": network.name, "Key": network.key, "Subnets": list(map(str, network.subnets))}
        for network in limit.networks
    ]


def _escape_record(record: ContainerRecord) -> ContainerRecord:
    endpoints = tuple(
        endpoint._replace(
            network_id=escape_line(endpoint.network_id),
            network_name=escape_line(endpoint.network_name),
            names=tuple(map(escape_line, endpoint.names)),
            interface=escape_line(endpoint.interface),
            links=tuple((escape_line(alias), escape_line(target)) for alias, target in endpoint.links),
        )
        for endpoint in record.endpoints
    )
    container, name, service = map(escape_line, (record.id, record.name, record.service))
    return ContainerRecord(container, name, service, record.health, endpoints, escape_line(record.project))
