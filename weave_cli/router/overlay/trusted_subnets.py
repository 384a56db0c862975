"""`--trusted-subnets`: frames travel in clear where both hosts trust the network between them. No I/O.

Messages between routers are encrypted whenever there is a password.
"""

from __future__ import annotations

from collections.abc import Iterable

from weave_cli.addresses import Cidr, Cidr6, is_ipv6, parse_address, parse_address6


def is_in_subnets(address: str, subnets: Iterable[Cidr]) -> bool:
    """Whether one of the networks has this IP address."""
    ipv6 = is_ipv6(address)
    number = parse_address6(address) if ipv6 else parse_address(address)
    return any(number in subnet.network for subnet in subnets if isinstance(subnet, Cidr6) == ipv6)


def choose_frame_key(session_key: bytes | None, *, we_trust: bool, peer_trusts: bool) -> bytes | None:
    """The key for frames of a connection; None if they travel in clear."""
    return None if we_trust and peer_trusts else session_key
