"""Checks the routes to an exposed network, and which machines `--allow-from` lets in."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from contextlib import suppress

from weave_cli.base.errors import UsageError
from weave_cli.base.escaping import escape_line
from weave_cli.base.fixes import advise, decide
from weave_cli.base.host_port import host_of
from weave_cli.cli.doctor.peer_facts import PeerFacts
from weave_cli.diagnosis.exposures import name_network
from weave_cli.diagnosis.findings import Finding, failure, note, warning
from weave_cli.host.netlink.route_conflicts import (
    RouteConflictError,
    check_routes,
    check_routing_rules,
    list_wider_routes,
)
from weave_cli.net.addresses import is_in_subnets, normalize_ip, parse_any_cidr
from weave_cli.router_api.report.exposures import ExposureStatus
from weave_cli.router_api.report.mesh import Router


def check_exposed_routes(exposure: ExposureStatus) -> Iterator[Finding]:
    """For the automatic network, the category `ranges` covers the routes of the main table."""
    check = check_routes if exposure["Network"] else check_routing_rules
    for cidr in map(parse_any_cidr, exposure["Addresses"]):
        try:
            check(cidr, exposure["Device"])
        except RouteConflictError as error:
            yield failure(
                "expose.routes",
                error.message,
                why=f"traffic for network {name_network(exposure)} goes the wrong way",
                fix=decide("This rule overrides your own for that subnet, until the next boot", error.command)
                if error.command
                else advise(error.hint or ""),
            )
            continue
        for route in list_wider_routes(cidr, exposure["Device"]) if exposure["Network"] else ():
            yield note(
                "expose.routes",
                f"network {exposure['Network']} takes {cidr.subnet} out of this host's route {route}",
                why="this host cannot reach other machines that have these addresses",
            )


def check_admitted_hosts(
    exposure: ExposureStatus, router: Router, peers: Iterable[PeerFacts]
) -> Iterator[Finding]:
    """Name the weave hosts that a subnet admits. One that is listed by its own address is intended."""
    sources = list(map(parse_any_cidr, exposure["AllowFrom"]))
    single = [source for source in sources if source.prefix_len == source.BITS]
    admitted = set()
    for nickname, address in _list_host_addresses(router, peers):
        with suppress(UsageError):  # a peer has sent an invalid address
            if is_in_subnets(address, sources) and not is_in_subnets(address, single):
                admitted.add(escape_line(f"{nickname} ({normalize_ip(address)})"))
    if admitted:
        yield warning(
            "expose.admitted",
            f"--allow-from admits other weave hosts to network {name_network(exposure)}:"
            f" {', '.join(sorted(admitted))}",
            why="all their containers, on any network, can get in under their host's address",
            fix=advise(
                "repeat 'weave expose' with only the clients in --allow-from;"
                " to admit a host on purpose, add its address as a /32 or /128"
            ),
        )


def _list_host_addresses(router: Router, peers: Iterable[PeerFacts]) -> Iterator[tuple[str, str]]:
    """Yield (nickname, address) for other hosts. Go routers are known only by their connections."""
    for facts in peers:
        for address in facts.addresses:
            yield facts.nickname, address
    for peer in router["Peers"]:
        for connection in peer["Connections"] or ():
            if connection["Name"] != router["Name"]:
                yield connection["NickName"] or connection["Name"], host_of(connection["Address"])
