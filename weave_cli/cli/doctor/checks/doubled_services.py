"""Finds a service with data that runs in two projects on one network, as after renaming a directory."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Sequence

from weave_cli.base.fixes import advise
from weave_cli.cli.doctor.checks.second_copies import FIND_DATA, keeps_data
from weave_cli.diagnosis.findings import Finding, warning
from weave_cli.engine.api_types import ContainerRow
from weave_cli.engine.container_values import read_networks
from weave_cli.router_api.container_records import ContainerRecord

Double = tuple[ContainerRecord, ContainerRecord]


def find_doubles(rows: Sequence[ContainerRow], records: Sequence[ContainerRecord]) -> list[Double]:
    """Pair this host's containers with their copies. rows: from `docker ps`. records: of all hosts."""
    by_id = {record.id: record for record in records}
    local = {row["Id"] for row in rows}
    doubles = {}
    for row in filter(keeps_data, rows):
        own = by_id.get(row["Id"])
        # Projects that also have networks of their own merely share one, usually with a proxy.
        if own and own.project and len(own.endpoints) == len(read_networks(row)):
            for other in _list_copies(own, records, local):
                doubles[frozenset((own.id, other.id))] = own, other
    return list(doubles.values())


def _list_copies(
    own: ContainerRecord, records: Sequence[ContainerRecord], local: Collection[str]
) -> Iterator[ContainerRecord]:
    """Only Docker's answers ignore projects, so the copy or one of its clients must be on this host."""
    networks = {endpoint.network_id for endpoint in own.endpoints}
    for other in records:
        is_alike = other.service == own.service and {e.network_id for e in other.endpoints} == networks
        if is_alike and other.project not in ("", own.project) and _are_related(own, other, records):
            clients = (
                each for each in records if each.project == other.project and each.service != own.service
            )
            if any((client.id in local or other.id in local) and _reaches(client, own) for client in clients):
                yield other


def _are_related(own: ContainerRecord, other: ContainerRecord, records: Sequence[ContainerRecord]) -> bool:
    """If each project has a service that the other lacks, they merely both use a name such as `app`."""
    first, second = (
        {each.service for each in records if each.project == one.project} for one in (own, other)
    )
    return first <= second or second <= first


def _reaches(client: ContainerRecord, server: ContainerRecord) -> bool:
    networks = {endpoint.network_id for endpoint in client.endpoints}
    return any(e.network_id in networks and not e.is_blocked_for(client.endpoints) for e in server.endpoints)


def explain_double(own: ContainerRecord, other: ContainerRecord) -> Finding:
    return warning(
        "containers.copy-in-other-project",
        f"service {own.service} runs on one network in project {own.project} ({own.name}) and in project"
        f" {other.project} ({other.name})",
        why="each copy has its own data, and clients can reach the wrong one, as after renaming a directory",
        fix=advise(
            f"{FIND_DATA} Stop the other copy's project, and give the directory its former name."
            " If the projects are unrelated, give each its own network."
        ),
    )
