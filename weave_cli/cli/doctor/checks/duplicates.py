"""Checks for addresses that are, or may become, duplicates across hosts."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence, Set
from contextlib import suppress
from dataclasses import replace

from weave_cli.attach.address_fixes import advise_on_replacement, advise_on_update, find_outdated
from weave_cli.base.constants import HOST_LINK_PREFIX, host_link
from weave_cli.base.errors import RouterError
from weave_cli.base.fixes import advise, decide
from weave_cli.cli.doctor.context import CheckContext
from weave_cli.diagnosis.address_conflicts import (
    UNIQUE_ADDRESSES_HINT,
    explain_duplicate_address,
    list_yielding,
)
from weave_cli.diagnosis.address_use import AddressSource, UsedAddress
from weave_cli.diagnosis.findings import Finding, failure, note, warning
from weave_cli.diagnosis.networks import ASK_DOCTOR
from weave_cli.engine import lookup
from weave_cli.engine.connection.client import Docker
from weave_cli.engine.container_values import read_endpoints
from weave_cli.engine.restarts.restart_advice import advise_on_restart
from weave_cli.host.devices.bridge_addresses import list_bridge_addresses, list_bridge_macs
from weave_cli.net.addresses import format_address, is_address6, parse_any_address, parse_cidr
from weave_cli.net.networks import list_uncoordinated_subnets
from weave_cli.router_api import endpoints
from weave_cli.router_api.report.address_conflicts import DuplicateAddress
from weave_cli.router_api.report.duplicate_addresses import (
    IN_USE,
    MAX_ADDRESSES,
    make_key,
    make_mac_key,
    read_users,
)
from weave_cli.router_api.report.ipam import Ipam
from weave_cli.router_api.report.networks import NetworkProblem
from weave_cli.router_api.sync import RouterClient


def check_duplicates(
    context: CheckContext, used: Sequence[UsedAddress], *, reported: Set[int]
) -> Iterator[Finding]:
    """Find addresses that are in use more than once.

    used: this host's addresses from weave. reported: the addresses that already have a finding.
    """
    by_address = {use.cidr.address: use for use in used}
    explained = set(reported)
    if report := context.report:
        for duplicate in report.get("DuplicateAddresses", ()):
            address = parse_any_address(duplicate["Address"])
            is_local = any(user["IsLocal"] for user in duplicate["Users"])
            # For an address that is not the allocator's, the check of this host's bridges knows the fix.
            if address not in explained and (duplicate["IsAllocated"] or not is_local):
                explained.add(address)
                yield explain_duplicate(
                    context.docker,
                    duplicate,
                    report.get("NetworkProblems", []),
                    by_address.get(address),
                    context.ipam,
                )
    has_peers = any(peer.responds for peer in context.peers)
    if has_peers:
        yield from _check_ips(context, by_address, explained)
    yield from _check_macs(context, has_peers=has_peers)


def explain_duplicate(
    client: Docker,
    duplicate: DuplicateAddress,
    problems: Sequence[NetworkProblem],
    local: UsedAddress | None,
    ipam: Ipam | None = None,
) -> Finding:
    """Add this host's fix to a duplicate from the report. local: this host's use of the address, if any."""
    finding = explain_duplicate_address(duplicate)
    own = next((user for user in list_yielding(duplicate) if user["IsLocal"]), None)
    if own is None:
        return finding
    if own["Container"] and (problem := find_outdated(own["Network"], problems)):
        fix = advise_on_update(client, problem)
    elif local is not None:
        fix = advise_on_replacement(client, local, ipam, problems)
    elif own["IsAutomatic"]:
        fix = advise_on_restart(client, [own["Container"]], networks=[own["Network"]])
    elif own["Container"]:
        fix = advise(f"give container {own['Container']} another address")
    else:
        fix = advise(f"run 'weave hide --network {own['Network']}', and expose it with the same options")
    return replace(finding, fix=fix)


def _check_ips(
    context: CheckContext, used: Mapping[int, UsedAddress], reported: Set[int]
) -> Iterator[Finding]:
    present = [entry for entry in list_bridge_addresses() if entry.port]
    # The same fix replaces an interface's IPv6 address, which follows from its IPv4 address.
    explained = {entry.port for entry in present if entry.cidr.address in reported}
    entries = {
        make_key(entry.bridge, entry.cidr.address): entry
        for entry in present
        if entry.cidr.address not in reported
        and not (entry.port in explained and is_address6(entry.cidr.address))
    }
    try:
        users = _find_other_users(context, list(entries))
    except RouterError as error:
        yield note("containers.duplicate", f"addresses were not compared with other hosts: {error.message}")
        return
    if not users:
        return
    containers = list(lookup.list_running(context.docker))
    attached = {f"{HOST_LINK_PREFIX}{container.pid}": container.name for container in containers}
    connected = {
        address: container.name
        for container in containers
        for endpoint in container.endpoints
        for address in (endpoint.address, endpoint.address6)
    }
    for key, hosts in users.items():
        entry = entries[key]
        ip = format_address(entry.cidr.address)
        name = attached.get(entry.port) or connected.get(ip, f"on port {entry.port}")
        others = ", ".join(sorted(hosts))
        if _is_allocated_here(context, entry.cidr.address, used):
            fix = advise(f"the address belongs to this host; on {others}: {ASK_DOCTOR}")
        elif entry.port in attached:
            cost = f"This ends the connections of {name}, and gives it another address"
            fix = decide(cost, f"weave detach {entry.cidr} {name} && weave attach {name}")
        else:
            fix = advise(f"give the container another address: {UNIQUE_ADDRESSES_HINT}")
        yield failure(
            "containers.duplicate",
            f"container {name} has the address {ip}, which is also in use on {others}",
            why="connections may reach either of them",
            fix=fix,
        )


def _is_allocated_here(context: CheckContext, address: int, used: Mapping[int, UsedAddress]) -> bool:
    """Whether the allocator gave a container this address. Those that it has lost are reported earlier."""
    use = used.get(address)
    if use is None or context.ipam is None:
        return False
    is_automatic = use.assigned_by is AddressSource.DOCKER and not use.is_fixed
    return is_automatic or address in parse_cidr(context.ipam["Range"]).network


def _check_macs(context: CheckContext, *, has_peers: bool) -> Iterator[Finding]:
    local = defaultdict(list)
    for entry in list_bridge_macs():
        local[make_mac_key(entry.bridge, entry.mac)].append(entry)
    remote: Mapping[str, Set[str]] = {}
    if has_peers:
        with suppress(RouterError):  # the check of IP addresses reports it
            remote = _find_other_users(context, list(local))
    shared = [key for key, entries in local.items() if len(entries) > 1 or key in remote]
    if not shared:
        return
    names = {
        port: container.name
        for container in lookup.list_running(context.docker)
        for port in (
            f"{HOST_LINK_PREFIX}{container.pid}",
            *(host_link(endpoint.id) for endpoint in container.endpoints),
        )
    }
    for key in shared:
        users = sorted(f"container {names.get(entry.port, f'on port {entry.port}')}" for entry in local[key])
        users += (f"a container on {host}" for host in sorted(remote.get(key, ())))
        yield failure(
            "containers.mac",
            f"the MAC address {local[key][0].mac} is used by {', '.join(users)}",
            why="packets reach only the one that sent last",
            fix=advise("recreate all but one of them without --mac-address or copied network settings"),
        )


def _find_other_users(context: CheckContext, keys: Sequence[str]) -> Mapping[str, Set[str]]:
    api = RouterClient(context.settings.http_address)
    users: dict[str, set[str]] = defaultdict(set)
    for start in range(0, len(keys), MAX_ADDRESSES):
        batch = keys[start : start + MAX_ADDRESSES]
        for key, host in read_users(api.send(endpoints.inquire(IN_USE, batch)), batch):
            users[key].add(host)
    return users


def check_docker_ipam(context: CheckContext) -> Iterator[Finding]:
    """Find multi-host networks with running containers whose addresses Docker assigned."""
    rows = lookup.list_network_rows(context.docker)
    networks = {row["Name"]: list_uncoordinated_subnets(row) for row in rows}
    if not any(networks.values()):
        return
    assigned = [
        parse_any_address(address)
        for container in lookup.list_container_rows(context.docker)
        for endpoint in read_endpoints(container)
        for address, is_fixed in (
            (endpoint.address, endpoint.is_fixed),
            (endpoint.address6, endpoint.is_fixed6),
        )
        if address and not is_fixed
    ]
    for name, subnets in networks.items():
        if any(address in subnet.network for subnet in subnets for address in assigned):
            yield (warning if context.peers else note)(
                "containers.ipam",
                f"Docker assigns the addresses of network {name} without coordinating with other hosts",
                why="other hosts may assign the same addresses, so its names resolve only on this host",
                fix=advise(UNIQUE_ADDRESSES_HINT),
            )
