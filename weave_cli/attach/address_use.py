"""Finds addresses that are in use on this host and the router has no record of, and says what to do."""

from __future__ import annotations

import json
import time
from collections.abc import Iterator, Sequence, Set
from contextlib import suppress
from typing import Final, cast

from weave_cli.base.error_codes import NoticeCode
from weave_cli.base.errors import UsageError
from weave_cli.base.names import BRIDGE, EXPOSE_OWNER, GLOBAL_DRIVER, MESH_DRIVER
from weave_cli.base.reporter import Reporter
from weave_cli.engine import lookup, networks
from weave_cli.engine.client import Docker, list_container_rows
from weave_cli.engine.facts import RunningContainer
from weave_cli.host.devices.guest import read_guest
from weave_cli.host.netlink.netns import read_interfaces
from weave_cli.net.addresses import Cidr, format_address, parse_address, parse_cidr
from weave_cli.router_api.endpoints import list_network_entries
from weave_cli.router_api.report.address_use import (
    GivenBy,
    UnrecordedAddress,
    UsedAddress,
    find_shared,
    find_unrecorded,
)
from weave_cli.router_api.report.reports import Report
from weave_cli.router_api.sync import RouterClient

#: Time for a router without records to meet others and to claim addresses from them.
_CLAIM_LIMIT_S: Final = 10.0
_POLL_S: Final = 0.1


def list_used(client: Docker) -> tuple[UsedAddress, ...]:
    """All addresses on the network that running containers and this host have."""
    attached = (one for found in lookup.list_running(client) for one in list_attached(found))
    return (*list_given_by_docker(client), *list_exposed(), *attached)


def list_given_by_docker(client: Docker) -> Iterator[UsedAddress]:
    """Addresses of running containers on networks with weave's IPAM driver. Docker calls no plugin for this.

    Not those of a swarm: its leader's router has recorded them.
    """
    names = {
        row["Id"]: row["Name"]
        for row in networks.list_rows(client)
        if (row.get("IPAM") or {}).get("Driver") in (MESH_DRIVER, GLOBAL_DRIVER)
        and row.get("Scope") != "swarm"
    }
    for row in list_container_rows(client):
        for entry in ((row.get("NetworkSettings") or {}).get("Networks") or {}).values():
            if entry.get("NetworkID") in names and entry.get("IPAddress"):
                address = parse_address(entry["IPAddress"])
                yield UsedAddress(
                    cidr=Cidr(address, entry["IPPrefixLen"]),
                    owner=format_address(address),  # as the plugin calls it
                    container=row["Names"][0].removeprefix("/"),
                    given_by=GivenBy.DOCKER,
                    network=names[entry["NetworkID"]],
                    is_fixed=bool((entry.get("IPAMConfig") or {}).get("IPv4Address")),
                )


def list_exposed() -> Iterator[UsedAddress]:
    """Addresses of this host on the bridge."""
    for interface in read_interfaces():
        if interface.name == BRIDGE:
            for cidr in interface.addresses:
                yield UsedAddress(cidr=cidr, owner=EXPOSE_OWNER, container="", given_by=GivenBy.EXPOSE)


def list_attached(found: RunningContainer) -> Iterator[UsedAddress]:
    """The container's addresses from `weave attach` or the proxy."""
    if found.has_own_network:
        with suppress(ProcessLookupError):
            for cidr in read_guest(found.pid) or ():
                yield UsedAddress(cidr=cidr, owner=found.id, container=found.name, given_by=GivenBy.ATTACH)


def list_unrecorded(
    client: Docker, api: RouterClient, used: Sequence[UsedAddress]
) -> tuple[UnrecordedAddress, ...]:
    """Those of which the router has no record. Without an allocator there are none."""
    report = _read_report(api)
    if "IPAM" not in report:
        return ()
    found = tuple(
        find_unrecorded(
            used,
            api.list_owned(),
            report["IPAM"],
            report["Router"]["Name"],
            outside=_list_outside(api) if any(one.given_by is GivenBy.DOCKER for one in used) else {},
        )
    )
    # The records of a container that ended meanwhile are rightly gone.
    present = list_used(client) if found else ()
    return tuple(one for one in found if one.used in present)


def warn_of_conflicts(
    client: Docker, api: RouterClient, used: Sequence[UsedAddress], reporter: Reporter
) -> None:
    """Wait until other hosts have answered our claims, and name the addresses that others have, too."""
    waiting = _wait_for_claims(api, {one.cidr.address for one in used}, reporter)
    for one, other in find_shared(used):
        reporter.notice(
            f"WARNING: {one.user} and {other.user} have the same address {other.ip}.\n"
            f"To give {other.user} another one: {other.replacement}",
            NoticeCode.UNCLAIMED,
        )
    for found in list_unrecorded(client, api, used):
        one = found.used
        if found.holder is not None and one.cidr.address not in waiting:
            reporter.notice(
                f"WARNING: {one.user} has the address {one.ip}, which is also in use on {found.holder}.\n"
                f"To give {one.user} another one: {one.replacement}",
                NoticeCode.UNCLAIMED,
            )
    if waiting:
        reporter.notice(
            "WARNING: no other host has answered yet whether these addresses are in use there, too:"
            f" {' '.join(map(format_address, sorted(waiting)))}.\n"
            "When it is connected, 'weave doctor' names those that are.",
            NoticeCode.UNCLAIMED,
        )


def _wait_for_claims(api: RouterClient, addresses: Set[int], reporter: Reporter) -> Set[int]:
    """Returns the addresses without an answer."""
    deadline = time.monotonic() + _CLAIM_LIMIT_S
    while (waiting := _list_waiting(api) & addresses) and time.monotonic() < deadline:
        reporter.progress("waiting until other hosts confirm the addresses of containers")
        time.sleep(_POLL_S)
    return waiting


def _list_waiting(api: RouterClient) -> Set[int]:
    report = _read_report(api)
    claims = (report["IPAM"]["PendingClaims"] or ()) if "IPAM" in report else ()
    return {_read_claimed(one["Ident"], one["CIDR"]["Addr"]) for one in claims}


def _read_claimed(owner: str, allocated: str) -> int:
    """The address as the container has it: it may be allocated as another one."""
    with suppress(UsageError):
        return parse_address(owner)
    return parse_address(allocated)


def _list_outside(api: RouterClient) -> dict[Cidr, Cidr]:
    """Subnets of networks outside the allocation range, with the part of it that belongs to them."""
    rows = sorted(api.send(list_network_entries()), key=lambda row: bool(row["removed"]))
    outside: dict[Cidr, Cidr] = {}
    for row in rows:
        if "allocatedFrom" in row:
            outside.setdefault(parse_cidr(row["subnet"]), parse_cidr(row["allocatedFrom"]))
    return outside


def _read_report(api: RouterClient) -> Report:
    return cast(Report, json.loads(api.get_report()))
