"""The addresses that machines on the internet cannot have. A mesh without a password admits them.

Python's `is_private` is no substitute: it lacks 100.64.0.0/10, and includes reserved ranges that are not for
private networks.
"""

from __future__ import annotations

from typing import Final

from weave_cli.net.addresses import is_in_subnets, parse_trusted_subnets

#: RFC 1918, RFC 6598 (which VPNs use), link-local, loopback and unique local addresses.
PRIVATE_SUBNETS: Final = parse_trusted_subnets(
    "10.0.0.0/8,192.168.0.0/16,172.16.0.0/12,100.64.0.0/10,169.254.0.0/16,127.0.0.0/8,"
    "fc00::/7,fe80::/10,::1/128"
)


def is_private(address: str) -> bool:
    return is_in_subnets(address, PRIVATE_SUBNETS)
