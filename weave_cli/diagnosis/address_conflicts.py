"""Duplicate addresses and overlapping networks, and the fixes. No I/O."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from weave_cli.base.docker_service import STOP_EFFECT
from weave_cli.base.fixes import advise
from weave_cli.diagnosis.findings import Finding, failure, warning
from weave_cli.diagnosis.networks import ASK_DOCTOR, ask_doctor_on
from weave_cli.router_api.report.address_conflicts import AddressUser, DuplicateAddress, NetworkOverlap
from weave_cli.router_api.report.reports import Report

#: The advice for a duplicate while no user has to yield.
_UNDECIDED: Final = f"The hosts are still deciding which one keeps it. In a few seconds, run: {ASK_DOCTOR}"
#: How to get addresses that are unique on all hosts.
UNIQUE_ADDRESSES_HINT: Final = (
    "use the network 'weave' or one from 'weave network create' (in a Compose file: 'external: true'),"
    " or create the network with another --ip-range on each host"
)
_MAX_DUPLICATES: Final = 10


def describe_duplicate(duplicate: DuplicateAddress) -> str:
    users = (
        f"container {user['Container']} on {user['NickName']}" if user["Container"] else user["NickName"]
        for user in duplicate["Users"]
    )
    return f"address {duplicate['Address']} is used by {' and '.join(users)}"


def list_yielding(duplicate: DuplicateAddress) -> list[AddressUser]:
    """The users that need another address."""
    return [user for user in duplicate["Users"] if not user["IsRightful"]]


def check_conflicts(report: Report) -> Iterator[Finding]:
    yield from map(explain_duplicate_address, report.get("DuplicateAddresses", ()))
    for overlap in report.get("OverlappingNetworks", ()):
        yield explain_overlap(overlap).affecting(report["Router"]["Name"])


def explain_duplicate_address(duplicate: DuplicateAddress) -> Finding:
    """Only the container's own host knows how the address was assigned, and thus how to replace it."""
    fixes = (ask_doctor_on(user["NickName"]) for user in list_yielding(duplicate))
    return failure(
        "containers.duplicate",
        describe_duplicate(duplicate),
        why="connections may reach the wrong one",
        fix=advise(" ".join(fixes) or _UNDECIDED),
    ).affecting(*(user["Name"] for user in duplicate["Users"]))


def describe_overlap(overlap: NetworkOverlap) -> str:
    return (
        f"network {overlap['Network']} ({overlap['Subnet']}) overlaps network"
        f" {overlap['OtherNetwork']} ({overlap['OtherSubnet']})"
    )


def advise_on_overlap(overlap: NetworkOverlap) -> str:
    name = overlap["Network"]
    return (
        f"Stop the containers of {name} and their sidecars on all hosts, {STOP_EFFECT}."
        f" Then run 'weave network rm {name}', and create it again with the same options but another subnet"
    )


def explain_overlap(overlap: NetworkOverlap) -> Finding:
    return warning(
        "networks.overlap",
        describe_overlap(overlap),
        why="no container can join both, and those of the newer one may get no address",
        fix=advise(advise_on_overlap(overlap)),
    )


def list_duplicate_problems(report: Report) -> list[str]:
    """The first few duplicate addresses, each with its fix."""
    duplicates = report.get("DuplicateAddresses", [])
    texts = [explain_duplicate_address(duplicate).summarize() for duplicate in duplicates[:_MAX_DUPLICATES]]
    rest = len(duplicates) - _MAX_DUPLICATES
    return [*texts, f"more duplicate addresses: {rest}; see '{ASK_DOCTOR}'"] if rest > 0 else texts
