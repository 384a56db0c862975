"""The report's section on this host's own addresses (`weave expose`). No I/O."""

from __future__ import annotations

from typing import NotRequired, TypedDict


class ExposureStatus(TypedDict):
    """This host's presence on one network."""

    Network: str
    """The name of an isolated network; empty for the automatic one."""
    Device: str
    Addresses: list[str]
    """In CIDR notation; empty while the host has none."""
    AllowFrom: list[str]
    """The subnets that any of the addresses admits."""
    AllowFromByAddress: NotRequired[dict[str, list[str]]]
    """Only if an address does not admit all subnets of its family."""
    Domain: str
    """weaveDNS's domain, without the trailing dot; empty if the host does not resolve names here."""
    DNSServer: str
    """The address at which weaveDNS serves this network's names; empty if it does not."""
    Error: str
