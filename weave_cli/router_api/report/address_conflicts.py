"""Duplicate addresses and overlapping networks in the report, with the texts that all views show. No I/O."""

from __future__ import annotations

from typing import Final, TypedDict

from weave_cli.base.docker_service import STOP_EFFECT
from weave_cli.router_api.report.networks import ASK_DOCTOR

#: The advice for a duplicate while no user has to yield.
UNDECIDED: Final = f"The hosts are still deciding which one keeps it. In a few seconds, run: {ASK_DOCTOR}"


class AddressUser(TypedDict):
    """A running container, or an exposed host, that has a duplicate address."""

    Name: str
    NickName: str
    IsLocal: bool
    Container: str
    """Empty for an exposed host."""
    Network: str
    IsRightful: bool
    """Whether it keeps the address. One user does, on the owning host; all do while that is undecided."""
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


def describe_duplicate_with_fix(duplicate: DuplicateAddress) -> str:
    """Only the container's own host knows how the address was assigned, and thus how to replace it."""
    fixes = (f"On {user['NickName']}, run: {ASK_DOCTOR}" for user in list_yielding(duplicate))
    return f"{describe_duplicate(duplicate)}. {' '.join(fixes) or UNDECIDED}"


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


def describe_overlap_with_fix(overlap: NetworkOverlap) -> str:
    return f"{describe_overlap(overlap)}. {advise_on_overlap(overlap)}"
