"""The text and JSON forms of `weave status services`."""

from __future__ import annotations

import sys
from typing import Any

from weave_cli.cli.output.console import has_colour
from weave_cli.diagnosis.host_states import list_hosts
from weave_cli.diagnosis.services import Service, list_services
from weave_cli.router_api.report.reports import Report
from weave_cli.router_api.responses import NoDnsError


def format_services(report: Report) -> str:
    """Format the services as a table on a terminal, otherwise as tab-separated fields."""
    services, unlisted = _read(report)
    rows = [
        (each.project or "-", each.name, each.host.label, each.state, _name_containers(each) or "-")
        for each in services
    ]
    if not sys.stdout.isatty():
        return "".join("\t".join(row) + "\n" for row in rows)
    from weave_cli.cli.output.rendering import make_long_table, render  # pipes need no rich
    from weave_cli.cli.status.name_table import style_health

    header = ("PROJECT", "SERVICE", "HOST", "STATE", "CONTAINERS")
    table = make_long_table([header, *((*row[:3], style_health(row[3]), row[4]) for row in rows)])
    lines = render(table, colour=has_colour())
    if unlisted:
        lines += ["", f"No containers on weave networks are known for: {', '.join(unlisted)}."]
    return "".join(f"{line}\n" for line in lines)


def services_as_data(report: Report) -> dict[str, Any]:
    return {
        "services": [
            {
                "project": service.project or None,
                "name": service.name,
                "host": {"name": service.host.key, "nickname": service.host.label},
                "state": service.state,
                "containers": [
                    {"id": container.id, "name": container.name, "state": container.state}
                    for container in service.containers
                ],
            }
            for service in _read(report)[0]
        ]
    }


def _read(report: Report) -> tuple[list[Service], list[str]]:
    """Return the services, and the other hosts that have none or do not publish them. Raises NoDnsError."""
    if "DNS" not in report:
        raise NoDnsError
    hosts = list_hosts(report)
    services = list_services(report, hosts)
    listed = {service.host.key for service in services}
    return services, [host.label for host in hosts if host.key not in listed]


def _name_containers(service: Service) -> str:
    state = service.state
    return ", ".join(
        container.name if container.state == state else f"{container.name} ({container.state})"
        for container in service.containers
    )
