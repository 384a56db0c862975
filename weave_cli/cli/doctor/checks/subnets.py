"""Compares the subnets of shared networks with the hosts' routes, Docker's bridges and its address pools.

A host has no route to such a subnet, so Docker regards it as free.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from ipaddress import IPv4Network
from typing import Final, NamedTuple

from weave_cli.base.constants import DOCKER_BRIDGE, DOCKER_GATEWAY_BRIDGE, find_network_id
from weave_cli.base.docker_service import STOP_EFFECT
from weave_cli.base.escaping import quote_argument
from weave_cli.base.fixes import Fix, advise, decide
from weave_cli.cli.doctor.peer_facts import PeerFacts
from weave_cli.deploy.address_pools import list_next_subnets
from weave_cli.diagnosis.findings import Finding, merge_by_cause, note, warning
from weave_cli.engine.connection.client import Docker, read_info
from weave_cli.engine.gateway_network import inspect_gateway, is_replaceable
from weave_cli.engine.gateway_settings import NAME_OPTION
from weave_cli.engine.lookup import list_network_rows
from weave_cli.host.netlink.routes import list_routes
from weave_cli.net.addresses import Cidr, parse_cidr
from weave_cli.router_api.shared_networks import NetworkEntry

_THIS_HOST: Final = "this host"
_LOCAL_GATEWAY: Final = (_THIS_HOST, DOCKER_GATEWAY_BRIDGE)


class HostRoute(NamedTuple):
    host: str
    destination: Cidr
    device: str


def list_host_routes(peers: Iterable[PeerFacts]) -> list[HostRoute]:
    """Return all routes of this host, and those of the peers that overlap with weave's subnets."""
    routes = [HostRoute(_THIS_HOST, *route) for route in list_routes()]
    routes += (HostRoute(peer.nickname, route, device) for peer in peers for route, device in peer.overlaps)
    return routes


def check_subnets(
    client: Docker | None, networks: Iterable[NetworkEntry], ip_range: Cidr, routes: Sequence[HostRoute]
) -> Iterator[Finding]:
    """Check the networks outside the address range, which has a check of its own."""
    # No container of this host can join a network that its `--only-networks` leaves out.
    usable = (network for network in networks if not network.is_excluded)
    subnets = [(network, parse_cidr(network.definition.subnet)) for network in usable]
    outside = [
        (network, subnet) for network, subnet in subnets if not subnet.network.overlaps(ip_range.network)
    ]
    bridges: Mapping[str, str] = {}
    upcoming: Sequence[IPv4Network] = ()
    if client and outside:
        bridges = _map_bridges(client)
        local = (str(route.destination) for route in routes if route.host == _THIS_HOST)
        upcoming = list_next_subnets(read_info(client), local)
        if DOCKER_GATEWAY_BRIDGE in bridges and _can_move_gateway(client):
            routes = [route for route in routes if (route.host, route.device) != _LOCAL_GATEWAY]
    entries: list[tuple[object, str, Finding]] = []
    for network, subnet in outside:
        for route in routes:
            if route.destination.network.overlaps(subnet.network):
                finding = _explain_route(network, route, bridges if route.host == _THIS_HOST else {})
                entries.append((route, network.name, finding))
        if taken := next(filter(IPv4Network(str(subnet)).overlaps, upcoming), None):
            finding = note(
                "ranges.pools",
                f"network {network.name} ({subnet}) overlaps with Docker's address pools,"
                f" so a new bridge on this host may get {taken}",
                why="no container could then be on both networks",
                fix=_advise_on_recreation(network)
                + advise("Or set Docker's default-address-pools on all hosts."),
            )
            entries.append(("pools", network.name, finding))
    yield from merge_by_cause(entries)


def _can_move_gateway(client: Docker) -> bool:
    """Whether the plugin gives the bridge another subnet as soon as a container needs that."""
    bridge = inspect_gateway(client)
    return bridge is not None and is_replaceable(client, bridge)


def _map_bridges(client: Docker) -> dict[str, str]:
    """Return the names of Docker's bridge networks, by device."""
    return {
        (row.get("Options") or {}).get(NAME_OPTION) or f"br-{row['Id'][:12]}": row["Name"]
        for row in list_network_rows(client)
        if row["Driver"] == "bridge"
    }


def _explain_route(network: NetworkEntry, route: HostRoute, bridges: Mapping[str, str]) -> Finding:
    host, destination, device = route
    subject = f"network {network.name} ({network.definition.subnet}) overlaps with"
    fix = _advise_on_recreation(network)
    bridge = bridges.get(device) or find_network_id(device)
    if device == DOCKER_GATEWAY_BRIDGE:
        seen = f"{device} ({destination}) on {host}"
        why = "its containers cannot start there, unless that bridge is unused and weave can move it"
        if network.definition.is_internal:  # its own containers do not join that bridge
            why = "containers there cannot start on both it and a weave network that is not internal"
        cost = f"You must stop its containers and their sidecars meanwhile, {STOP_EFFECT}"
        fix += decide(cost, f"docker network rm {device}", when=f"To move {device} instead, on {host}")
    elif device == DOCKER_BRIDGE:
        seen = f"Docker's default bridge ({destination}) on {host}"
        why = "its containers there may not reach weaveDNS or the host, and cannot also join that bridge"
    elif bridge:
        seen = f"Docker's network {bridge} ({destination}) on {host}"
        why = "a container that is on both cannot start"
        fix += advise_on_removal(host, bridge)
    else:
        seen = f"the route {destination} of {host} ({device})"
        why = "its containers cannot reach the machines behind that route"
    return warning("ranges.routes", f"{subject} {seen}", why=why, fix=fix)


def advise_on_removal(host: str, docker_network: str) -> Fix:
    """Return advice on removing a Docker network's route. Deleting any other could cut the host off."""
    cost = f"Removing {docker_network} deletes its settings; create it again with another --subnet"
    return decide(cost, f"docker network rm {quote_argument(docker_network)}", when=f"On {host}")


def _advise_on_recreation(network: NetworkEntry) -> Fix:
    cost = f"Removing {network.name} deletes its settings on all hosts; create it again without --subnet"
    return decide(cost, f"weave network rm {quote_argument(network.name)}", when="Once it is unused")
