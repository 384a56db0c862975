"""Commands that give a container another address, or attach it again. No I/O."""

from __future__ import annotations

from collections.abc import Iterable

from weave_cli.net.addresses import Cidr, parse_cidr
from weave_cli.router_api.report.address_use import AddressSource, UsedAddress
from weave_cli.router_api.report.ipam import Ipam
from weave_cli.router_api.report.networks import NetworkProblem, format_update


def advise_on_replacement(used: UsedAddress, ipam: Ipam | None, problems: Iterable[NetworkProblem]) -> str:
    """The commands that replace an address with another one of its subnet."""
    match used.assigned_by:
        case AddressSource.ATTACH:
            subnet = _format_subnet(used.cidr, ipam)
            return f"weave detach {used.cidr} {used.container} && weave attach{subnet} {used.container}"
        case AddressSource.EXPOSE:
            return f"weave hide {used.cidr} && weave expose{_format_subnet(used.cidr, ipam)}"
    if not used.is_fixed:
        return format_container_restart(used.container, used.network, problems)
    names = f"{used.network} {used.container}"
    connect = " ".join(("docker network connect", *used.connect_options, names))
    if update := _find_update(used.network, problems):
        return f"docker network disconnect {names} && {update}; {connect}"
    return f"docker network disconnect {names} && {connect}"


def advise_on_registration(used: UsedAddress, problems: Iterable[NetworkProblem]) -> str:
    """The command that registers an address with the router."""
    match used.assigned_by:
        case AddressSource.ATTACH:
            return f"weave attach {used.cidr} {used.container}"
        case AddressSource.EXPOSE:
            return f"weave expose {used.cidr}"
    return format_container_restart(used.container, used.network, problems)


def format_container_restart(container: str, network: str, problems: Iterable[NetworkProblem]) -> str:
    """An outdated network may start no container until all of them have stopped and it is replaced."""
    return _find_update(network, problems) or f"docker restart {container}"


def _find_update(network: str, problems: Iterable[NetworkProblem]) -> str:
    local = (problem for problem in problems if problem["IsLocal"] and problem["Network"] == network)
    return next(map(format_update, local), "")


def _format_subnet(cidr: Cidr, ipam: Ipam | None) -> str:
    """The argument that keeps a container in its subnet, which isolates it from those in the default one."""
    if ipam is None or cidr.subnet == parse_cidr(ipam["DefaultSubnet"]).subnet:
        return ""
    return f" net:{cidr.subnet}" if cidr.address in parse_cidr(ipam["Range"]).network else ""
