"""Duplicate addresses and overlapping networks in the report, with the texts that all views show. No I/O."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Final, TypedDict

from weave_cli.base.escaping import quote_word
from weave_cli.router_api.report.networks import NetworkProblem, format_update

#: Only the container's own host knows how the address was assigned, and thus how to replace it.
ASK_DOCTOR: Final = "weave doctor"


class AddressUser(TypedDict):
    """A running container, or an exposed host, that has a duplicate address."""

    Name: str
    NickName: str
    IsLocal: bool
    Container: str
    """Empty for an exposed host."""
    Network: str
    IsRightful: bool
    """Whether it keeps the address. That is true for one user, on the host that owns the address."""
    IsAutomatic: bool
    """Whether a restart gives the container another address."""


class DuplicateAddress(TypedDict):
    Address: str
    IsAllocated: bool
    """False for an address that Docker or the operator chose outside the allocator's subnets."""
    Users: list[AddressUser]


class NetworkOverlap(TypedDict):
    """Two shared networks whose subnets overlap; the other one is older."""

    Network: str
    Subnet: str
    OtherNetwork: str
    OtherSubnet: str


def describe_duplicate(duplicate: DuplicateAddress) -> str:
    users = (
        f"container {user['Container']} on {user['NickName']}" if user["Container"] else user["NickName"]
        for user in duplicate["Users"]
    )
    return f"address {duplicate['Address']} is used by {' and '.join(users)}"


def list_yielding(duplicate: DuplicateAddress) -> list[AddressUser]:
    """The users that need another address."""
    return [user for user in duplicate["Users"] if not user["IsRightful"]]


def find_network_fix(user: AddressUser, problems: Iterable[NetworkProblem]) -> str:
    """The command that replaces the user's outdated network, on which a restart would not help."""
    for problem in problems:
        if (problem["Name"], problem["Network"]) == (user["Name"], user["Network"]) and user["Container"]:
            return format_update(problem)
    return ""


def format_replacement(user: AddressUser, problems: Iterable[NetworkProblem]) -> str:
    """The command that gives a user another address, or shows how to; it runs on that user's host."""
    if command := find_network_fix(user, problems):
        return command
    return f"docker restart {quote_word(user['Container'])}" if user["IsAutomatic"] else ASK_DOCTOR


def describe_duplicate_with_fix(duplicate: DuplicateAddress, problems: Sequence[NetworkProblem]) -> str:
    fixes = (
        f"On {user['NickName']}, run: {format_replacement(user, problems)}"
        for user in list_yielding(duplicate)
    )
    return f"{describe_duplicate(duplicate)}. {' '.join(fixes)}"


def describe_overlap(overlap: NetworkOverlap) -> str:
    return (
        f"network {overlap['Network']} ({overlap['Subnet']}) overlaps network"
        f" {overlap['OtherNetwork']} ({overlap['OtherSubnet']})"
    )


def advise_on_overlap(overlap: NetworkOverlap) -> str:
    name = overlap["Network"]
    return (
        f"Stop the containers of {name} on all hosts, run 'weave network rm {name}', and create it again"
        " with the same options but another subnet"
    )


def describe_overlap_with_fix(overlap: NetworkOverlap) -> str:
    return f"{describe_overlap(overlap)}. {advise_on_overlap(overlap)}"
