"""Finds addresses that are in use on this host but unknown to the router, and warns about conflicts."""

from __future__ import annotations

from collections.abc import Iterator, Sequence, Set
from contextlib import suppress
from typing import Final

from weave_cli.attach.address_fixes import advise_on_replacement
from weave_cli.base.clock import poll
from weave_cli.base.constants import BRIDGE, EXPOSE_OWNER, PLUGIN_DRIVERS
from weave_cli.base.error_codes import NoticeCode
from weave_cli.base.errors import RouterError, UsageError
from weave_cli.base.fixes import Fix, Message
from weave_cli.base.reporter import Reporter
from weave_cli.diagnosis.address_use import (
    AddressSource,
    UnrecordedAddress,
    UsedAddress,
    find_shared,
    find_unrecorded,
)
from weave_cli.engine import lookup
from weave_cli.engine.connection.client import Docker
from weave_cli.engine.container_values import RunningContainer, read_endpoints, read_networks, read_row_name
from weave_cli.engine.restarts.reconnection import prepare_reconnect
from weave_cli.host.devices.guest import read_guest
from weave_cli.host.netlink.netns import read_interfaces
from weave_cli.net.addresses import Cidr, format_address, parse_address, parse_cidr
from weave_cli.router_api.network_calls import list_host_copies, list_network_entries
from weave_cli.router_api.network_copies import CopyState
from weave_cli.router_api.report.networks import NetworkProblem, to_problem
from weave_cli.router_api.sync import RouterClient

#: Time for a router without state to connect to its peers and claim addresses from them.
_CLAIM_TIMEOUT_S: Final = 10.0
_POLL_S: Final = 0.1


def list_used(client: Docker) -> tuple[UsedAddress, ...]:
    """All weave addresses of this host and its running containers."""
    attached = (address for container in lookup.list_running(client) for address in list_attached(container))
    return (*list_assigned_by_docker(client), *list_exposed(), *attached)


def list_assigned_by_docker(client: Docker) -> Iterator[UsedAddress]:
    """Addresses of running containers on networks with weave's IPAM driver. Docker calls no plugin for this.

    Swarm networks are excluded: the swarm leader's router records their addresses.
    """
    names = {
        row["Id"]: row["Name"]
        for row in lookup.list_network_rows(client)
        if row.get("IPAM", {}).get("Driver") in PLUGIN_DRIVERS and row.get("Scope") != "swarm"
    }
    rows = lookup.list_container_rows(client)
    with_fixed = (row for row in rows if any(entry.is_fixed for entry in read_endpoints(row)))
    responsive = {details["Id"] for details in lookup.inspect_rows(client, with_fixed).details}
    for row in rows:
        for entry in read_networks(row).values():
            if entry.get("NetworkID") in names and entry.get("IPAddress"):
                address = parse_address(entry["IPAddress"])
                network = names[entry["NetworkID"]]
                is_fixed = bool((entry.get("IPAMConfig") or {}).get("IPv4Address"))
                has_options = is_fixed and row["Id"] in responsive
                yield UsedAddress(
                    cidr=Cidr(address, entry["IPPrefixLen"]),
                    owner=format_address(address),  # the plugin uses the address as the owner
                    container=read_row_name(row) or row["Id"][:12],
                    assigned_by=AddressSource.DOCKER,
                    network=network,
                    is_fixed=is_fixed,
                    connect_options=_read_connect_options(client, row["Id"], network) if has_options else (),
                )


def _read_connect_options(client: Docker, container_id: str, network: str) -> tuple[str, ...]:
    """Docker's list of containers omits aliases and driver options."""
    container = prepare_reconnect(client, container_id, network)
    return tuple(container.list_options(keeps_ipv4=False)) if container else ()


def list_exposed() -> Iterator[UsedAddress]:
    """Addresses of this host on the bridge."""
    for interface in read_interfaces():
        if interface.name == BRIDGE:
            for cidr in interface.addresses:
                yield UsedAddress(
                    cidr=cidr, owner=EXPOSE_OWNER, container="", assigned_by=AddressSource.EXPOSE
                )


def list_attached(container: RunningContainer) -> Iterator[UsedAddress]:
    """The container's addresses from `weave attach` or the proxy."""
    if container.has_own_network:
        with suppress(ProcessLookupError):
            for cidr in read_guest(container.pid) or ():
                yield UsedAddress(
                    cidr=cidr, owner=container.id, container=container.name, assigned_by=AddressSource.ATTACH
                )


def list_unrecorded(
    client: Docker, api: RouterClient, used: Sequence[UsedAddress]
) -> tuple[UnrecordedAddress, ...]:
    """The addresses in `used` that the router has no record of; empty if it has no allocator."""
    report = api.read_report()
    if "IPAM" not in report:
        return ()
    owned = api.list_owned()
    outside = _list_outside(api) if any(entry.assigned_by is AddressSource.DOCKER for entry in used) else {}
    unrecorded = [*find_unrecorded(used, owned, report["IPAM"], report["Router"]["Name"], outside=outside)]
    # The records of a container that has exited in the meantime are expected to be gone.
    still_used = list_used(client) if unrecorded else ()
    return tuple(entry for entry in unrecorded if entry.used in still_used)


def sort_owners_first(api: RouterClient, used: Sequence[UsedAddress]) -> Sequence[UsedAddress]:
    """The recorded owner must keep a duplicate address: detaching it would free one that is still in use."""
    if not any(find_shared(used)) or "IPAM" not in api.read_report():
        return used
    owned = api.list_owned()
    return sorted(used, key=lambda use: use.cidr not in owned.get(use.owner, ()))


def warn_about_conflicts(
    client: Docker, api: RouterClient, used: Sequence[UsedAddress], reporter: Reporter
) -> None:
    """Wait until other hosts have responded to our claims, then warn about duplicate addresses."""

    def warn(problem: str, yielding: UsedAddress) -> None:
        lead = f"WARNING: {problem}.\nTo give {yielding.user} another one:"
        reporter.notice(Message(lead, _advise(client, api, yielding)), NoticeCode.UNCLAIMED)

    pending = _wait_for_claims(api, {address.cidr.address for address in used}, reporter)
    for address, other in find_shared(sort_owners_first(api, used)):
        warn(f"{address.user} and {other.user} have the same address {other.ip}", other)
    for entry in list_unrecorded(client, api, used):
        address = entry.used
        if entry.holder is not None and address.cidr.address not in pending:
            warn(
                f"{address.user} has the address {address.ip}, which is also in use on {entry.holder}",
                address,
            )
    if pending:
        reporter.notice(
            "WARNING: other hosts have not yet confirmed that these addresses are free:"
            f" {' '.join(map(format_address, sorted(pending)))}.\n"
            "Once they are connected, 'weave doctor' reports any duplicates.",
            NoticeCode.UNCLAIMED,
        )


def _advise(client: Docker, api: RouterClient, used: UsedAddress) -> Fix:
    ipam = api.read_report().get("IPAM")
    return advise_on_replacement(client, used, ipam, _read_local_problems(api, used.network))


def _read_local_problems(api: RouterClient, network: str) -> list[NetworkProblem]:
    """Wait for the plugin's view of a shared network: this host may only just have learned of a change."""
    with suppress(RouterError):  # not a shared network
        for _ in poll(_CLAIM_TIMEOUT_S, _POLL_S):
            hosts = api.send(list_host_copies(network, is_local=True)) if network else []
            if not hosts or hosts[0]["state"] != CopyState.PENDING:
                break
        return [to_problem(network, host, is_local=True) for host in hosts[:1]]
    return []


def _wait_for_claims(api: RouterClient, addresses: Set[int], reporter: Reporter) -> Set[int]:
    """Return the addresses whose claims are still pending at the timeout."""
    for _ in poll(_CLAIM_TIMEOUT_S, _POLL_S):
        if not (pending := _list_pending(api) & addresses):
            break
        reporter.progress("waiting for other hosts to confirm container addresses")
    return pending


def _list_pending(api: RouterClient) -> Set[int]:
    report = api.read_report()
    claims = (report["IPAM"]["PendingClaims"] or ()) if "IPAM" in report else ()
    return {_read_claimed(claim["Ident"], claim["CIDR"]["Addr"]) for claim in claims}


def _read_claimed(owner: str, allocated: str) -> int:
    """The address that the container uses, which may differ from the one allocated for it."""
    with suppress(UsageError):
        return parse_address(owner)
    return parse_address(allocated)


def _list_outside(api: RouterClient) -> dict[Cidr, Cidr]:
    """Map each network subnet outside the address range to the part of the range that backs it."""
    networks = [entry.definition for entry in api.send(list_network_entries())]
    outside: dict[Cidr, Cidr] = {}
    for network in sorted(networks, key=lambda network: network.is_removed):
        if network.allocated_from:
            outside.setdefault(parse_cidr(network.subnet), network.reserved)
    return outside
