"""Container records as they appear in the router's report."""

from __future__ import annotations

from tests.fakes.mesh_reports import name_of
from weave_cli.net.addresses import parse_any_address
from weave_cli.router_api.container_records import ContainerRecord, EndpointRecord, Health, format_record
from weave_cli.router_api.report.dns import DnsContainer


def make_container(
    host: int, container_id: str, address: str, *names: str, service: str = "", health: Health = Health.NONE
) -> DnsContainer:
    """A container on the network `shop`."""
    endpoint = EndpointRecord("key:shop", "shop", (parse_any_address(address),), names)
    record = ContainerRecord(container_id, names[0], service, health, (endpoint,))
    return {**format_record(record), "Origin": name_of(host)}
