"""The report's section on the state of shared networks on each host."""

from __future__ import annotations

from typing import NotRequired, TypedDict


class HostExposure(TypedDict):
    addresses: list[str]
    allowFrom: list[str]


class HostContainer(TypedDict):
    name: str
    address: str
    hub: bool


class HostCopy(TypedDict):
    """An entry of `GET /network/NAME/hosts`. Values that the host did not report are None."""

    name: str
    nickname: str
    state: str
    details: list[str]
    containers: list[HostContainer]
    containerCount: int | None
    freeAddresses: int | None
    exposure: HostExposure | None


class NetworkProblem(TypedDict):
    """A host that does not follow a network's definition, in the router's report."""

    Network: str
    Name: str
    NickName: str
    IsLocal: bool
    State: str
    Details: list[str]
    Containers: list[str]
    """The running containers that prevent the change."""
    MoreNetworks: NotRequired[int]
    """Only from `merge_problems`: the number of further networks that have this problem on this host."""


def to_problem(network: str, host: HostCopy, *, is_local: bool) -> NetworkProblem:
    return {
        "Network": network,
        "Name": host["name"],
        "NickName": host["nickname"],
        "IsLocal": is_local,
        "State": host["state"],
        "Details": host["details"],
        "Containers": [container["name"] for container in host["containers"]],
    }
