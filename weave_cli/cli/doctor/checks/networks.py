"""Checks that all hosts follow the definitions of shared networks, and run the same version."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from weave_cli.attach.address_fixes import advise_on_update
from weave_cli.base.fixes import Fix, advise
from weave_cli.diagnosis.address_conflicts import advise_on_overlap, describe_overlap
from weave_cli.diagnosis.findings import Finding, failure, note, warning
from weave_cli.diagnosis.networks import advise_on_problem, describe_problem, merge_problems
from weave_cli.diagnosis.summary import describe_versions
from weave_cli.engine.connection.client import Docker
from weave_cli.router_api.network_copies import CopyState
from weave_cli.router_api.report.networks import NetworkProblem
from weave_cli.router_api.report.reports import Report

_CONSEQUENCES: Final[dict[str, str]] = {
    CopyState.CONFLICT: "those containers may not reach the ones on other hosts",
    CopyState.BLOCKED: "those containers lack the network's restrictions, or may duplicate its addresses",
    CopyState.NAME_TAKEN: "containers there join the local network, and do not reach the ones on other hosts",
    CopyState.NAME_RESERVED: "no container there can join the network",
    CopyState.WAITING: "until then, containers there may not reach the ones on other hosts",
    CopyState.ORPHANED: "those containers cannot start again",
}


def check_networks(client: Docker | None, report: Report | None) -> Iterator[Finding]:
    for problem in merge_problems(report.get("NetworkProblems", ())) if report else ():
        state = problem["State"]
        verdict = failure if state == CopyState.BLOCKED else warning
        why = _CONSEQUENCES.get(state, "containers there may be unable to use the network")
        yield verdict(f"networks.{state}", describe_problem(problem), why=why, fix=_advise(client, problem))
    for overlap in report.get("OverlappingNetworks", ()) if report else ():
        yield warning(
            "networks.overlap",
            describe_overlap(overlap),
            why="no container can join both, and those of the newer one may get no address",
            fix=advise(advise_on_overlap(overlap)),
        )


def check_versions(report: Report | None) -> Iterator[Finding]:
    if report and (message := describe_versions(report)):
        yield note(
            "versions.mixed",
            message,
            why="they work together, but newer features need the newer version",
            fix=advise(
                "install the same version on all hosts, and run 'weave relaunch' on those that changed"
            ),
        )


def _advise(client: Docker | None, problem: NetworkProblem) -> Fix:
    host = problem["NickName"]
    if fix := advise_on_problem(problem):
        if problem["IsLocal"] and client:
            return advise_on_update(client, problem)
        return advise(f"on {host}:", fix.command) if fix.commands and not problem["IsLocal"] else fix
    if problem["State"] == CopyState.NAME_RESERVED:
        return advise("move its containers on all hosts to a network with another name, and then remove it")
    return advise(f"check Docker and the plugin's log on {host}; the plugin keeps trying")
