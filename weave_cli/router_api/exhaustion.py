"""Describes a subnet in which no host has a free address."""

from __future__ import annotations


def describe_exhaustion(*, is_ip_range: bool = False) -> str:
    """The cause and the remedy. is_ip_range: automatic addresses come from only a part of the subnet."""
    if is_ip_range:
        return "the IP range is full; remove a container from that network, or choose an address with --ip"
    return "the subnet is full; remove a container from that network, or use a network with a larger subnet"
