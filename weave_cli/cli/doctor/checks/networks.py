"""Checks that all hosts follow the definitions of shared networks, and run the same version."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from weave_cli.attach.address_fixes import advise_on_update
from weave_cli.cli.doctor.findings import Finding, as_comment, failure, note, warning
from weave_cli.engine.client import Docker
from weave_cli.router_api.network_copies import CopyState
from weave_cli.router_api.report.address_conflicts import advise_on_overlap, describe_overlap
from weave_cli.router_api.report.networks import (
    NetworkProblem,
    describe_choice,
    describe_problem,
    format_update,
)
from weave_cli.router_api.report.reports import Report
from weave_cli.router_api.report.summary import describe_versions

_CONSEQUENCES: Final[dict[str, str]] = {
    CopyState.CONFLICT: "those containers may not reach the ones on other hosts",
    CopyState.BLOCKED: "those containers lack the network's restrictions, or may duplicate its addresses",
    CopyState.NAME_TAKEN: "containers there join the local network, and do not reach the ones on other hosts",
    CopyState.WAITING: "until then, containers there may not reach the ones on other hosts",
    CopyState.ORPHANED: "those containers cannot start again",
}


def check_networks(client: Docker | None, report: Report | None) -> Iterator[Finding]:
    for problem in report.get("NetworkProblems", ()) if report else ():
        state = problem["State"]
        verdict = failure if state == CopyState.BLOCKED else warning
        why = _CONSEQUENCES.get(state, "containers there may be unable to use the network")
        yield verdict(f"networks.{state}", describe_problem(problem), why=why, fix=_advise(client, problem))
    for overlap in report.get("OverlappingNetworks", ()) if report else ():
        yield warning(
            "networks.overlap",
            describe_overlap(overlap),
            why="no container can join both, and those of the newer one may get no address",
            fix=as_comment(advise_on_overlap(overlap)),
        )


def check_versions(report: Report | None) -> Iterator[Finding]:
    if report and (message := describe_versions(report)):
        yield note(
            "versions.mixed",
            message,
            why="they work together, but newer features need the newer version",
            fix="# install the same version on all hosts, and run 'weave relaunch' on those that changed",
        )


def _advise(client: Docker | None, problem: NetworkProblem) -> str:
    host = problem["NickName"]
    command = format_update(problem)
    if command and problem["IsLocal"] and client:
        command = advise_on_update(client, problem)
    if choice := describe_choice(problem, command):
        return as_comment(choice)  # it names the host
    if command:
        return command if problem["IsLocal"] else as_comment(f"on {host}: {command}")
    if problem["State"] == CopyState.UNSUPPORTED:
        return as_comment(f"upgrade weave on {host}")
    return as_comment(f"check Docker and the plugin's log on {host}; the plugin keeps trying")
