"""Which Docker networks of weave's drivers exist on this host only.

Docker gives out their addresses without regard to other hosts, so the names of their containers must stay
here.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from typing import Any

from weave_cli.addresses import Cidr, parse_cidr
from weave_cli.containers.client import Docker
from weave_cli.containers.networks import list_rows
from weave_cli.errors import UsageProblem
from weave_cli.names import GLOBAL_DRIVER
from weave_cli.plugin.network_config import parse_config

#: IPv4 subnets of a network that exists on this host only; None for a network of all hosts.
LocalSubnets = tuple[Cidr, ...] | None


def list_scopes(client: Docker, drivers: Collection[str]) -> dict[str, LocalSubnets]:
    """The networks of these drivers by id. Docker does not call the plugin for this."""
    return {row["Id"]: _find_scope(row) for row in list_rows(client) if row["Driver"] in drivers}


def _find_scope(row: Mapping[str, Any]) -> LocalSubnets:
    """A network of driver `weave` is on other hosts, too, if Docker shares it by a cluster store, if an
    option joins it with networks there, or if it is part of the automatic network.
    """
    if row["Driver"] != GLOBAL_DRIVER or row.get("Scope") != "local":
        return None
    try:
        config = parse_config(GLOBAL_DRIVER, row["Id"], row.get("Options") or {})
        alone = parse_config(GLOBAL_DRIVER, row["Id"], {})
    except UsageProblem:  # Docker would not have made it
        return None
    return tuple(_list_subnets(row)) if config.isolation_key == alone.isolation_key else None


def _list_subnets(row: Mapping[str, Any]) -> Sequence[Cidr]:
    texts = [one.get("Subnet") or "" for one in (row.get("IPAM") or {}).get("Config") or ()]
    cidrs = [parse_cidr(text) for text in texts if "." in text]
    return [Cidr(cidr.network.start, cidr.prefix_len) for cidr in cidrs]


def find_subnet(scope: LocalSubnets, address: int) -> Cidr | None:
    """The subnet of an address on a network that exists on this host only; None on a network of all hosts."""
    if scope is None:
        return None
    return next((subnet for subnet in scope if address in subnet.network), Cidr(address, 32))
