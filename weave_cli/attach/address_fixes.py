"""Fixes that give a container another address, attach it again, or update its network."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from weave_cli.base.fixes import Fix, Safe, decide, paste
from weave_cli.diagnosis.address_use import AddressSource, UsedAddress
from weave_cli.diagnosis.networks import describe_cost, format_change
from weave_cli.engine.connection.client import Docker
from weave_cli.engine.restarts.restart_advice import advise_on_change, advise_on_restart
from weave_cli.net.addresses import Cidr, parse_cidr
from weave_cli.router_api.network_copies import CopyState
from weave_cli.router_api.report.ipam import Ipam
from weave_cli.router_api.report.networks import NetworkProblem

_OUTDATED: Final = (CopyState.CONFLICT, CopyState.BLOCKED, CopyState.ORPHANED)


def advise_on_replacement(
    client: Docker, used: UsedAddress, ipam: Ipam | None, problems: Iterable[NetworkProblem]
) -> Fix:
    """Replace an address with another one of its subnet."""
    cost = f"This ends the connections of {used.user}, and gives it another address"
    match used.assigned_by:
        case AddressSource.ATTACH:
            attach = f"weave attach{_format_subnet(used.cidr, ipam)} {used.container}"
            return decide(cost, f"weave detach {used.cidr} {used.container} && {attach}")
        case AddressSource.EXPOSE:
            return decide(cost, f"weave hide {used.cidr} && weave expose{_format_subnet(used.cidr, ipam)}")
    if not used.is_fixed:
        return format_container_restart(client, used.container, used.network, problems)
    cost = f"{cost} in place of its fixed one"
    names = f"{used.network} {used.container}"
    connect = " ".join(("docker network connect", *used.connect_options, names))
    if (problem := find_outdated(used.network, problems)) and format_change(problem):
        others = [name for name in problem["Containers"] if name != used.container]
        change = f"docker network disconnect {names} && {format_change(problem)}; {connect}"
        return advise_on_change(client, others, change, cost=cost, networks=[used.network])
    return decide(cost, f"docker network disconnect {names} && {connect}")


def advise_on_registration(client: Docker, used: UsedAddress, problems: Iterable[NetworkProblem]) -> Fix:
    """Register an address with the router."""
    match used.assigned_by:
        case AddressSource.ATTACH:
            return paste(Safe.REGISTER_ADDRESS, str(used.cidr), used.container)
        case AddressSource.EXPOSE:
            return decide("Without your earlier options, this uses the defaults", f"weave expose {used.cidr}")
    return format_container_restart(client, used.container, used.network, problems)


def format_container_restart(
    client: Docker, container: str, network: str, problems: Iterable[NetworkProblem]
) -> Fix:
    """An outdated network may start no container until all of them have stopped and it is replaced."""
    if problem := find_outdated(network, problems):
        return advise_on_update(client, problem)
    return advise_on_restart(client, [container], networks=[network])


def advise_on_update(client: Docker, problem: NetworkProblem) -> Fix:
    """Make this host's copy of a network follow its definition, or its removal."""
    return advise_on_change(
        client,
        problem["Containers"],
        format_change(problem),
        cost=describe_cost(problem),
        networks=[problem["Network"]],
        stays_down=problem["State"] == CopyState.ORPHANED,
    )


def find_outdated(network: str, problems: Iterable[NetworkProblem]) -> NetworkProblem | None:
    """The problem of a network on this host, if restarting one of its containers would not help."""
    local = (problem for problem in problems if problem["IsLocal"] and problem["Network"] == network)
    return next((problem for problem in local if problem["State"] in _OUTDATED), None)


def _format_subnet(cidr: Cidr, ipam: Ipam | None) -> str:
    """The argument that keeps a container in its subnet, which isolates it from those in the default one."""
    if ipam is None or cidr.subnet == parse_cidr(ipam["DefaultSubnet"]).subnet:
        return ""
    return f" net:{cidr.subnet}" if cidr.address in parse_cidr(ipam["Range"]).network else ""
