"""The report's sections on duplicate addresses and overlapping networks."""

from __future__ import annotations

from typing import TypedDict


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
