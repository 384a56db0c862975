"""Tells how this host's firewall blocks other hosts, for `weave status connections`.

It must be quick, so it asks neither Docker nor other hosts.
"""

from __future__ import annotations

from weave_cli.base.errors import WeaveError
from weave_cli.base.settings import Settings
from weave_cli.cli.doctor.checks.firewall import check_firewall
from weave_cli.cli.doctor.context import Circumstances
from weave_cli.cli.doctor.findings import Finding, Verdict
from weave_cli.cli.doctor.firewall_facts import read_firewall
from weave_cli.router_api.report.reports import Report


def examine_firewall(settings: Settings, report: Report) -> tuple[Finding, ...]:
    """Warnings and failures; nothing where the firewall cannot be read, which `weave doctor` explains."""
    try:
        state = read_firewall(Circumstances(settings=settings, report=report))
    except (WeaveError, OSError):
        return ()
    return tuple(one for one in check_firewall(state) if one.verdict >= Verdict.WARNING)
