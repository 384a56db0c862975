"""Explains why a container gets no address: the subnet is full, or unreachable hosts own the free ones."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from weave_cli.base.errors import RouterError
from weave_cli.base.json_values import Json, JsonError
from weave_cli.base.plurals import abbreviate
from weave_cli.net.addresses import Cidr
from weave_cli.router_api.endpoints import Call
from weave_cli.router_api.responses import Response, read_json

_MAX_NAMED: Final = 3


def list_unreachable_owners(subnet: Cidr | None) -> Call[list[str]]:
    """The unreachable hosts with free addresses in a subnet, by default that of the automatic network.

    For a /32, the host that owns the address, even if it is in use.
    """
    form = (("subnet", str(subnet)),) if subnet else ()
    return Call(method="GET", path="/ipinfo/unreachable", form=form, read=_read_hosts)


def describe_exhaustion(*, is_ip_range: bool = False) -> str:
    """The cause and the remedy. is_ip_range: automatic addresses come from only a part of the subnet."""
    if is_ip_range:
        return "the IP range is full; remove a container from that network, or choose an address with --ip"
    return "the subnet is full; remove a container from that network, or use a network with a larger subnet"


def describe_unreachable_owners(hosts: Sequence[str]) -> str:
    """The cause and the remedy. hosts: at least one, with the most free addresses first."""
    names = abbreviate(hosts, _MAX_NAMED)
    return (
        f"this host has no free address there, and cannot reach {names} to get more;"
        f" remove a container from that network, or {describe_remedy(hosts[0])}"
    )


def describe_remedy(host: str) -> str:
    return (
        f"bring {host} back (only if it is permanently gone, run 'weave rmpeer {host}',"
        f" or in an encrypted mesh 'weave revoke {host}')"
    )


def _read_hosts(response: Response) -> list[str]:
    if response.status == 404:  # the router has no allocator
        return []
    hosts = Json(read_json(response))
    try:
        return [str(host.raw) for host in hosts.elements()]
    except JsonError:
        raise RouterError(f"the router returned an invalid list of hosts: {hosts!r:.80}") from None
