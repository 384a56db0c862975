"""Gives the commands that update this host's copies of shared networks. They depend on its containers."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace

from weave_cli.attach.address_fixes import advise_on_update
from weave_cli.diagnosis.findings import Finding
from weave_cli.diagnosis.networks import advise_on_problem, explain_network_problem, merge_problems
from weave_cli.engine.connection.client import Docker
from weave_cli.router_api.report.reports import Report


def check_networks(client: Docker | None, report: Report | None) -> Iterator[Finding]:
    for problem in merge_problems(report.get("NetworkProblems", ())) if report else ():
        finding = explain_network_problem(problem)
        if client and problem["IsLocal"] and advise_on_problem(problem):
            finding = replace(finding, fix=advise_on_update(client, problem))
        yield finding
