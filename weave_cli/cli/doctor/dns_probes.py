"""DNS queries that doctor sends from the host, and from the namespaces of containers."""

from __future__ import annotations

from functools import partial
from typing import Final

from weave_cli.host.netlink.links import dump_addresses, dump_links, kernel_errors
from weave_cli.host.system.own_addresses import find_source
from weave_cli.net.addresses import is_ipv6, parse_address
from weave_cli.router_api.dns_client import InvalidNameError, InvalidResponseError, resolve_addresses

_TIMEOUT_S: Final = 1.0


def resolves(server: str, name: str, *, asks_lan: bool = False) -> bool:
    """Whether the server returns an address for the name. `asks_lan` is as for `resolve_addresses`."""
    try:
        return any(_query(server, name, ipv6=ipv6, asks_lan=asks_lan) for ipv6 in (False, True))
    except (OSError, InvalidNameError, InvalidResponseError):
        return False


def _query(server: str, name: str, *, ipv6: bool, asks_lan: bool) -> list[str]:
    query = partial(resolve_addresses, name, server, timeout_s=_TIMEOUT_S, ipv6=ipv6, asks_lan=asks_lan)
    try:
        return query()
    except TimeoutError:  # one lost packet must not cause a warning
        return query()


def find_route_problem(server: str, domain: str) -> str | None:
    """Say why a container cannot reach weaveDNS on its host. Call this in the container's namespace."""
    if is_ipv6(server):
        return None
    cause = _describe_unusual_route(server)
    try:
        # On the usual route, only the container's own firewall is of interest, and that fails at once.
        resolve_addresses(domain, server, timeout_s=_TIMEOUT_S if cause else 0)
    except PermissionError:
        return "its own firewall blocks the queries, as a VPN's kill switch does"
    except (OSError, InvalidNameError, InvalidResponseError):
        return cause
    return None


def _describe_unusual_route(server: str) -> str | None:
    """Return None if the route leads to one of Docker's bridges."""
    source = find_source(server)
    if source is None:
        return "it has no route there"
    with kernel_errors("list network devices"):
        links = dump_links()
        addresses = dump_addresses()
    for link in links:
        if all(cidr.address != parse_address(source) for cidr in addresses.get(link.index, ())):
            continue
        if link.kind == "bridge":
            return f"its own bridge {link.name} has that subnet, as with Docker in Docker"
        if link.kind in ("macvlan", "ipvlan"):
            return f"its route leads to the {link.kind} network on {link.name}"
        if link.kind != "veth" or link.is_guest:
            return f"its route leads through {link.name}, as with a VPN"
    return None
