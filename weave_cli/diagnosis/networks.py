"""Hosts that do not follow the definition of a shared network, and the fixes. No I/O."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator
from typing import Final

from weave_cli.base.escaping import escape_line
from weave_cli.base.fixes import NO_FIX, Fix, Safe, advise, decide, paste
from weave_cli.diagnosis.findings import Finding, failure, warning
from weave_cli.router_api.network_copies import CopyState
from weave_cli.router_api.report.networks import NetworkProblem
from weave_cli.router_api.report.reports import Report

#: The router cannot tell how to restart a container safely. Doctor on its host asks Docker.
ASK_DOCTOR: Final = "weave doctor"


_REASONS: Final[dict[str, str]] = {
    CopyState.PENDING: "has not applied the latest change",
    CopyState.CONFLICT: "runs containers on a conflicting definition",
    CopyState.BLOCKED: "runs containers on a conflicting definition, and starts no new ones",
    CopyState.NAME_TAKEN: "has a local network of that name",
    CopyState.NAME_RESERVED: "has a version of Docker that reserves that name",
    CopyState.WAITING: "is waiting for its operator to accept it",
    CopyState.EXCLUDED: "does not list it in --only-networks",
    CopyState.ORPHANED: "runs containers on it, although it was removed",
    CopyState.FAILED: "cannot apply the definition",
    CopyState.NO_PLUGIN: "does not run the plugin, and follows when it does",
    CopyState.UNKNOWN: "does not confirm changes; it may run Weave Net",
    CopyState.OFFLINE: "is offline; it gets the change when it returns",
}


_CONSEQUENCES: Final[dict[str, str]] = {
    CopyState.CONFLICT: "those containers may not reach the ones on other hosts",
    CopyState.BLOCKED: "those containers lack the network's restrictions, or may duplicate its addresses",
    CopyState.NAME_TAKEN: "containers there join the local network, and do not reach the ones on other hosts",
    CopyState.NAME_RESERVED: "no container there can join the network",
    CopyState.WAITING: "until then, containers there may not reach the ones on other hosts",
    CopyState.ORPHANED: "those containers cannot start again",
}


def merge_problems(problems: Iterable[NetworkProblem]) -> list[NetworkProblem]:
    """Return one problem for all networks that have the same cause on one host, such as its boot."""
    groups: dict[tuple[str, ...], list[NetworkProblem]] = {}
    for problem in problems:
        network = problem["Network"]
        details = (re.sub(rf"\b{re.escape(network)}\b", "", detail) for detail in problem["Details"])
        own_fix = network if format_update(problem) else ""
        groups.setdefault((problem["Name"], problem["State"], own_fix, *details), []).append(problem)
    return [{**first, "MoreNetworks": len(rest)} if rest else first for first, *rest in groups.values()]


def describe_reason(problem: NetworkProblem) -> str:
    reason = _REASONS.get(problem["State"], problem["State"])
    details = f" ({', '.join(problem['Details'])})" if problem["Details"] else ""
    return f"{problem['NickName']} {reason}{details}"


def describe_problem(problem: NetworkProblem) -> str:
    more = f" and {problem['MoreNetworks']} more" if "MoreNetworks" in problem else ""
    return f"network {problem['Network']}{more}: {describe_reason(problem)}"


def describe_with_fix(problem: NetworkProblem) -> str:
    command = format_update(problem)
    cost = f". {describe_cost(problem)}" if command and _is_choice(problem) else ""
    fix = f". On {escape_line(problem['NickName'])}, run: {command}" if command else ""
    return describe_problem(problem) + cost + fix


def check_reported_networks(report: Report) -> Iterator[Finding]:
    yield from map(explain_network_problem, merge_problems(report.get("NetworkProblems", ())))


def explain_network_problem(problem: NetworkProblem) -> Finding:
    state = problem["State"]
    verdict = failure if state == CopyState.BLOCKED else warning
    why = _CONSEQUENCES.get(state, "containers there may be unable to use the network")
    finding = verdict(f"networks.{state}", describe_problem(problem), why=why, fix=_advise_here(problem))
    return finding.affecting(problem["Name"])


def _advise_here(problem: NetworkProblem) -> Fix:
    """The fix as this host shows it: a command for another host must do nothing when it is pasted."""
    host = problem["NickName"]
    if fix := advise_on_problem(problem):
        return advise(ask_doctor_on(host)) if fix.commands and not problem["IsLocal"] else fix
    if problem["State"] == CopyState.NAME_RESERVED:
        return advise("move its containers on all hosts to a network with another name, and then remove it")
    return advise(f"check Docker and the plugin's log on {host}; the plugin keeps trying")


def ask_doctor_on(host: str) -> str:
    return f"On {host}, run: {ASK_DOCTOR}"


def advise_on_problem(problem: NetworkProblem) -> Fix:
    """The fix for the affected host, as far as it can be given without asking Docker there."""
    command = format_update(problem)
    if command == ASK_DOCTOR and not _is_choice(problem):
        return paste(Safe.DOCTOR)
    return decide(describe_cost(problem), command, when=f"On {problem['NickName']}") if command else NO_FIX


def format_update(problem: NetworkProblem) -> str:
    """The command that updates the host's copy of the network, or shows how to; empty if there is none."""
    change = format_change(problem)
    if problem["Containers"] and (change or problem["State"] == CopyState.ORPHANED):
        return ASK_DOCTOR
    return change


def format_change(problem: NetworkProblem) -> str:
    """The command that updates the host's copy once its containers have left; empty if there is none."""
    network = problem["Network"]
    match problem["State"]:
        case CopyState.CONFLICT | CopyState.BLOCKED | CopyState.WAITING:
            return f"weave network wait {network}"
        case CopyState.NAME_TAKEN:
            return f"docker network rm {network} && weave network wait {network}"
    return ""


def describe_cost(problem: NetworkProblem) -> str:
    """What it costs to update the host's copy, after a gentler remedy if there is one."""
    network = problem["Network"]
    match problem["State"]:
        case CopyState.NAME_TAKEN:
            return (
                "To keep both, create the shared network under another name. Replacing the local one deletes"
                " its settings, and lets other hosts reach its containers"
            )
        case CopyState.WAITING:
            return (
                "If you did not intend this network or change, undo it. Accepting it lets other hosts reach"
                f" every container that joins {network}"
            )
        case CopyState.ORPHANED:
            return f"This stops the containers on network {network}, which then cannot start again"
    return f"This replaces the host's copy of network {network}"


def _is_choice(problem: NetworkProblem) -> bool:
    """Whether the update opens containers to other hosts, and so may be unwanted."""
    return problem["State"] in (CopyState.NAME_TAKEN, CopyState.WAITING)
