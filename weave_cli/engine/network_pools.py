"""Drops the values in a network's address pools that say nothing, before any other code reads them. No I/O.

Docker passes on what an IPAM driver or a user has given it. The driver `null` lists 0.0.0.0/0, which would
overlap with everything, and an unset value can be missing, empty or a text such as `invalid Prefix`.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from weave_cli.base.errors import UsageError
from weave_cli.net.addresses import parse_any_address, parse_any_cidr


def clean_pools(network: dict[str, Any]) -> dict[str, Any]:
    """Return Docker's network with only the pools that have a subnet, and only their valid values."""
    ipam = network.get("IPAM") or {}
    pools = [
        {key: value for key, value in pool.items() if key not in _CHECKS or _is_valid(key, value)}
        for pool in ipam.get("Config") or ()
        if pool and _is_valid("Subnet", pool.get("Subnet"))
    ]
    return {**network, "IPAM": {**ipam, "Config": pools}}


def _is_subnet(text: str) -> bool:
    return parse_any_cidr(text).prefix_len > 0


def _is_gateway(text: str) -> bool:
    """Older engines show an IPv6 gateway with its prefix length."""
    return bool(parse_any_address(text.partition("/")[0]))


_CHECKS: dict[str, Callable[[str], bool]] = {
    "Subnet": _is_subnet,
    "IPRange": _is_subnet,
    "Gateway": _is_gateway,
}


def _is_valid(key: str, value: object) -> bool:
    try:
        return isinstance(value, str) and _CHECKS[key](value)
    except UsageError:
        return False
