"""Collects what the sections of the router's report say about each other host; host_states.py assesses it.

Some sections identify a host by its peer name, and others by an IP address. This module matches them.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass
from typing import Final

from weave_cli.base.connection_failures import INCOMPATIBILITIES, Failure
from weave_cli.base.host_port import host_of
from weave_cli.diagnosis.advice import NO_ADDRESS_FAMILY, REFUSALS
from weave_cli.diagnosis.connections import (
    LIVE_STATES,
    NO_FAILURE,
    find_failure,
    find_live_connections,
    find_refusal,
    is_needed,
)
from weave_cli.diagnosis.owners import format_removal
from weave_cli.router_api.report.ipam import Lease, find_lease, list_owners
from weave_cli.router_api.report.mesh import LocalConnection, Router
from weave_cli.router_api.report.reports import Report

#: A host that has moved may dial again before this one notices its absence.
_NOTICE_S: Final = 60


@dataclass(slots=True, kw_only=True)
class Evidence:
    """What a report says about one host. The first five fields are as in `Host`."""

    key: str
    label: str
    address: str
    owned: int = 0
    is_in_mesh: bool = False
    connection: LocalConnection | None = None
    target: LocalConnection | None = None
    """This router's attempts to connect to it."""
    relay: str = ""
    next_hop: LocalConnection | None = None
    """The connection that frames to it take."""
    removal: str = ""
    """The command that removes the host; empty unless it owns addresses."""
    successor: str = ""
    """The connected host that has this absent one's address, and may be its reinstallation."""
    new_address: str = ""
    """The address of an unknown router that has been refused since this host went missing."""
    refusal: Failure = NO_FAILURE
    silent_s: int | None = None  # since it stopped responding
    absent_s: int | None = None  # since it left the mesh, or was refused
    lease: Lease | None = None


def collect_evidence(report: Report) -> list[Evidence]:
    """Return an entry for each other host that is or should be connected."""
    hosts = list(_read_named_hosts(report))
    _match_addresses(report["Router"], hosts)
    _find_successors(hosts)
    _find_new_addresses(report["Router"], hosts)
    return hosts


def _read_named_hosts(report: Report) -> Iterator[Evidence]:
    """Yield the hosts whose peer names are known."""
    router = report["Router"]
    members = {peer["Name"]: peer["NickName"] for peer in router["Peers"]}
    all_owners = list_owners(report["IPAM"], router["Name"]) if "IPAM" in report else []
    owners = {owner.name: owner for owner in all_owners}
    silent = {peer["Name"]: peer for peer in router.get("SilentPeers", ())}
    absent = {peer["Name"]: peer for peer in router.get("UnreachablePeers", ())}
    live = find_live_connections(router)
    relays = {route["Dest"]: route["Via"] for route in router["UnicastRoutes"]}
    addresses = {name: address for address, name in _list_links(router)}
    addresses |= {name: connection["Address"] for name, connection in live.items()}
    for name in sorted({*members, *owners, *silent} - {router["Name"]}):
        owner = owners.get(name)
        missing = silent.get(name) or absent.get(name)
        nickname = members.get(name) or (owner and owner.nickname) or (missing and missing["NickName"])
        yield Evidence(
            key=name,
            label=nickname or name,
            address=missing["Address"] if missing else host_of(addresses.get(name, "")),
            owned=owner.size if owner else 0,
            is_in_mesh=name in members,
            connection=live.get(name),
            relay=members.get(relays[name], "") if relays.get(name, name) != name else "",
            next_hop=live.get(relays.get(name, name)),
            removal=format_removal(owner, all_owners, router.get("Members", ())) if owner else "",
            refusal=find_refusal(absent[name]) if name in absent else NO_FAILURE,
            silent_s=silent[name]["Seconds"] if name in silent else None,
            absent_s=absent[name]["Seconds"] if name in absent else None,
            lease=find_lease(report.get("IPAM"), name),
        )


def _match_addresses(router: Router, hosts: list[Evidence]) -> None:
    """Match dialed and refused addresses with known hosts, and add the unmatched ones as new hosts."""
    refusals = {refused["Address"]: refused for refused in router.get("RefusedHosts", ())}
    by_name = {host.key: host for host in hosts}
    # Other peers may know a host by other addresses, such as one in each address family.
    links = sorted(_list_links(router))
    by_ip = {host_of(address): by_name[name] for address, name in links if name in by_name}
    by_ip |= {host.address: host for host in sorted(hosts, key=lambda host: not host.is_in_mesh)}

    def find_or_add(ip: str, label: str, *, is_refused: bool) -> Evidence:
        host = by_ip.get(ip)
        # A new connection clears its address's refusal, so having both means two hosts behind one NAT.
        if host is None or (is_refused and host.connection is not None):
            host = by_ip[ip] = Evidence(key=label, label=label, address=ip)
            hosts.append(host)
        return host

    for target in router["Connections"]:
        if target["State"] not in LIVE_STATES and is_needed(target):
            ip = host_of(target["Address"])
            code = find_failure(target).code
            is_refused = ip in refusals and (code in REFUSALS or code in INCOMPATIBILITIES)
            host = find_or_add(ip, target["Address"], is_refused=is_refused)
            if host.target is None or code not in NO_ADDRESS_FAMILY:
                host.target = target
    for ip, refused in refusals.items():
        host = find_or_add(ip, ip, is_refused=True)
        host.refusal = find_refusal(refused)
        if host.absent_s is None:
            host.absent_s = refused["Seconds"]


def _find_successors(hosts: list[Evidence]) -> None:
    """Hosts behind one NAT share an address too, but they dial us, and have different names."""
    neighbours = [(host, host.connection) for host in hosts if host.connection]
    for absent in (host for host in hosts if host.removal and not host.is_in_mesh and not host.lease):
        for neighbour, connection in neighbours:
            is_same_machine = connection["Outbound"] or neighbour.label == absent.label
            came_later = connection.get("Seconds", 0) <= (absent.absent_s or 0)
            if neighbour.address == absent.address and is_same_machine and came_later:
                absent.successor = neighbour.label


def _find_new_addresses(router: Router, hosts: list[Evidence]) -> None:
    """A router is refused before it says its name, so only the time links it to a missing host."""
    for host in hosts:
        if missing_s := [seconds for seconds in (host.silent_s, host.absent_s) if seconds is not None]:
            unknown = router.get("UnknownRouters", ())
            since = (entry["Address"] for entry in unknown if entry["Seconds"] <= max(missing_s) + _NOTICE_S)
            host.new_address = next(since, "")


def _list_links(router: Router) -> list[tuple[str, str]]:
    """Return the address and peer name at the far end of each connection in the mesh."""
    return [(link["Address"], link["Name"]) for peer in router["Peers"] for link in peer["Connections"] or ()]
