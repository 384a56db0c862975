"""Duplicate addresses and overlapping networks, and the fixes. No I/O."""

from __future__ import annotations

from typing import Final

from weave_cli.base.docker_service import STOP_EFFECT
from weave_cli.diagnosis.networks import ASK_DOCTOR
from weave_cli.router_api.report.address_conflicts import AddressUser, DuplicateAddress, NetworkOverlap

#: The advice for a duplicate while no user has to yield.
UNDECIDED: Final = f"The hosts are still deciding which one keeps it. In a few seconds, run: {ASK_DOCTOR}"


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


#: How to get addresses that are unique on all hosts.
UNIQUE_ADDRESSES_HINT: Final = (
    "use the network 'weave' or one from 'weave network create' (in a Compose file: 'external: true'),"
    " or create the network with another --ip-range on each host"
)
