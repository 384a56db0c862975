"""The one list of findings that follow from the router's report. No I/O.

Doctor prints all of it, and adds the results of its probes. The other views show it through summary.py.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from functools import partial

from weave_cli.base.errors import REPORT_BUG_HINT
from weave_cli.base.fixes import advise
from weave_cli.diagnosis.address_conflicts import check_conflicts
from weave_cli.diagnosis.allocation import check_allocator
from weave_cli.diagnosis.daemons import check_reported_daemons
from weave_cli.diagnosis.devices import check_reported_devices
from weave_cli.diagnosis.egress import check_egress
from weave_cli.diagnosis.exposures import check_reported_exposures
from weave_cli.diagnosis.findings import Finding, failure
from weave_cli.diagnosis.host_states import Host
from weave_cli.diagnosis.mesh import check_mesh
from weave_cli.diagnosis.networks import check_reported_networks
from weave_cli.diagnosis.placements import list_placement_problems
from weave_cli.diagnosis.reserves import check_reserves
from weave_cli.diagnosis.versions import check_versions
from weave_cli.router_api.report.reports import Report


def list_findings(report: Report, hosts: Sequence[Host]) -> list[Finding]:
    """`hosts` is the result of `list_hosts`."""
    rules: tuple[Callable[[Report], Iterable[Finding]], ...] = (
        check_reported_daemons,
        partial(check_allocator, hosts=hosts),
        check_reserves,
        check_reported_devices,
        partial(check_mesh, hosts=hosts),
        check_versions,
        check_reported_networks,
        check_conflicts,
        check_egress,
        list_placement_problems,
        check_reported_exposures,
    )
    return [finding for rule in rules for finding in _apply(rule, report)]


def _apply(rule: Callable[[Report], Iterable[Finding]], report: Report) -> Iterator[Finding]:
    try:
        yield from rule(report)
    except Exception as error:  # a bug in one rule must neither hide the other findings nor pass for OK
        yield failure(
            "daemons.seen",
            f"cannot check a part of the router's report: {error!r}",
            why="problems may go unnoticed",
            fix=advise(f"This is a bug in weave. {REPORT_BUG_HINT}"),
        ).affecting(report["Router"]["Name"])
