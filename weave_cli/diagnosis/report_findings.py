"""The one list of findings that follow from the router's report. No I/O.

Doctor prints all of it, and adds the results of its probes. The other views show it through summary.py.
"""

from __future__ import annotations

from collections.abc import Sequence

from weave_cli.diagnosis.address_conflicts import check_conflicts
from weave_cli.diagnosis.allocation import check_allocator
from weave_cli.diagnosis.daemons import check_reported_daemons
from weave_cli.diagnosis.devices import check_reported_devices
from weave_cli.diagnosis.egress import check_egress
from weave_cli.diagnosis.exposures import check_reported_exposures
from weave_cli.diagnosis.findings import Finding
from weave_cli.diagnosis.host_states import Host
from weave_cli.diagnosis.mesh import check_mesh
from weave_cli.diagnosis.networks import check_reported_networks
from weave_cli.diagnosis.placements import list_placement_problems
from weave_cli.diagnosis.reserves import check_reserves
from weave_cli.diagnosis.versions import check_versions
from weave_cli.router_api.report.reports import Report


def list_findings(report: Report, hosts: Sequence[Host]) -> list[Finding]:
    """`hosts` is the result of `list_hosts`."""
    return [
        *check_reported_daemons(report),
        *check_allocator(report, hosts),
        *check_reserves(report),
        *check_reported_devices(report),
        *check_mesh(report, hosts),
        *check_versions(report),
        *check_reported_networks(report),
        *check_conflicts(report),
        *check_egress(report),
        *list_placement_problems(report),
        *check_reported_exposures(report),
    ]
