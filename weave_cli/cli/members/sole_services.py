"""Tells the user which services would go with a host that `weave revoke` or `weave rmpeer` removes."""

from __future__ import annotations

from collections.abc import Collection

from weave_cli.cli.framework.output_options import get_output
from weave_cli.diagnosis.host_states import list_hosts
from weave_cli.diagnosis.services import list_services, map_sole_services
from weave_cli.router_api.report.reports import Report


def report_sole_services(report: Report, peers: Collection[str], *, is_dry_run: bool) -> None:
    """Print a notice for each of these peer names. The report must predate the removal."""
    hosts = list_hosts(report)
    services = list_services(report, hosts)
    sole = map_sole_services(services)
    for host in (host for host in hosts if host.key in peers):
        if labels := sole[host.key]:
            get_output().notice(f"These services run only on {host.label}: {', '.join(labels)}.")
        elif is_dry_run and not any(service.host is host for service in services):
            get_output().notice(f"This host knows of no containers on {host.label}.")
