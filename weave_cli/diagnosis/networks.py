"""Hosts that do not follow the definition of a shared network, and the fixes. No I/O."""

from __future__ import annotations

import re
from collections.abc import Iterable
from typing import Final

from weave_cli.base.escaping import escape_line
from weave_cli.base.fixes import NO_FIX, Fix, Message, Safe, decide, paste
from weave_cli.router_api.network_copies import CopyState
from weave_cli.router_api.report.networks import NetworkProblem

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


def describe_with_decision(problem: NetworkProblem) -> str:
    """As `describe_with_fix`, but an update that may be unwanted is a comment."""
    if _is_choice(problem):
        return Message(f"{describe_problem(problem)}.", advise_on_problem(problem))
    return describe_with_fix(problem)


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
