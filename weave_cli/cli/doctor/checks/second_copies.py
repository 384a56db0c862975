"""Finds Compose services that keep data on this host, and of which a second copy runs.

Two copies on one network, in one project, may be intended replicas, so they get only a note.
"""

from __future__ import annotations

import os
import re
from collections.abc import Collection, Iterator, Mapping, Sequence
from glob import glob
from typing import Final

from weave_cli.attach.records import map_shared_network_ids
from weave_cli.base.constants import PROJECT_LABEL
from weave_cli.base.fixes import advise
from weave_cli.cli.doctor.context import CheckContext
from weave_cli.diagnosis.findings import Finding, note, warning
from weave_cli.diagnosis.placements import list_cut_off
from weave_cli.engine.api_types import AnyContainer, ContainerDetails, ContainerRow
from weave_cli.engine.container_values import has_restart_policy, read_labels, read_networks
from weave_cli.engine.lookup import inspect_rows, list_container_rows
from weave_cli.engine.restarts.failed_starts import failed_without_plugin
from weave_cli.router_api.container_records import parse_record
from weave_cli.router_api.discovery import ONEOFF_LABEL, SERVICE_LABEL
from weave_cli.router_api.report.reports import Report

_FILES_LABEL: Final = "com.docker.compose.project.config_files"
#: Monitoring tools and VPNs mount these to work with their host.
_SYSTEM_PATHS: Final = re.compile(
    r"/(|etc|tmp|usr|usr/src|var/log|var/lib/docker(/containers|/volumes)?)"
    r"|/(boot|dev|proc|sys|(usr/)?lib/modules|(var/)?run(?!/media))(/.*)?"
)
FIND_DATA: Final = "Find out which copy has your data; the newer one has usually started empty."


def check_second_copies(context: CheckContext) -> Iterator[Finding]:
    if context.report is None or "DNS" not in context.report:
        return
    client, report = context.docker, context.report
    shared = map_shared_network_ids(client)
    labels = [PROJECT_LABEL, SERVICE_LABEL, f"{ONEOFF_LABEL}=False"]
    rows = list_container_rows(client, all=True, filters={"label": labels})
    cut_off = list_cut_off(report)  # these have a finding of their own
    for row in filter(keeps_data, rows):
        project, service = read_labels(row)[PROJECT_LABEL], read_labels(row)[SERVICE_LABEL]
        if (project, service) in cut_off:
            continue
        networks = {shared[name] for name in read_networks(row) if name in shared}
        left = _list_left_networks(row, rows, shared)
        strays = list_other_hosts(report, project, service, left)
        if hosts := strays or list_other_hosts(report, project, service, networks):
            for details in inspect_rows(client, [row]).details:
                if details["State"]["Running"] or _starts_at_boot(details):
                    yield _explain(details, project, service, hosts, is_stray=bool(strays))


def list_compose_files(row: ContainerRow) -> list[str]:
    """Return the files from which Compose has created a container."""
    return list(filter(None, read_labels(row).get(_FILES_LABEL, "").split(",")))


def _list_left_networks(
    row: ContainerRow, rows: Sequence[ContainerRow], shared: Mapping[str, str]
) -> set[str]:
    """For a container on bridges only, return the shared networks on which its project belongs.

    The project's name is no proof: two hosts may each have their own installation.
    """
    if not shared.keys().isdisjoint(read_networks(row)):
        return set()
    files = list_compose_files(row)
    if len(files) == 1 and glob("*compose.override.y*ml", root_dir=os.path.dirname(files[0])):
        return set(shared.values())  # Compose has skipped the override
    project = read_labels(row)[PROJECT_LABEL]
    siblings = (other for other in rows if read_labels(other)[PROJECT_LABEL] == project)
    names = {project, *(name for other in siblings for name in read_networks(other))}
    return {shared[name] for name in names if name in shared}


def list_other_hosts(report: Report, project: str, service: str, networks: Collection[str]) -> list[str]:
    """Return the names of the other hosts that run the service on one of these networks."""
    nicknames = {peer["Name"]: peer["NickName"] for peer in report["Router"]["Peers"]}
    origins = set()
    for row in report["DNS"].get("Containers", ()):
        if row["Service"] != service or row["Origin"] == report["Router"]["Name"]:
            continue
        record = parse_record(row)
        # Containers of `docker compose run` and of hooks lack the service's name.
        named_on = {endpoint.network_id for endpoint in record.endpoints if service in endpoint.names}
        if record.project == project and not named_on.isdisjoint(networks):
            origins.add(row["Origin"])
    return sorted(nicknames[origin] or origin for origin in origins if origin in nicknames)


def keeps_data(container: AnyContainer) -> bool:
    writable = (mount for mount in container.get("Mounts") or () if mount.get("RW"))
    return any(is_data_mount(mount["Type"], mount.get("Source", "")) for mount in writable)


def is_data_mount(kind: str, source: str) -> bool:
    """Whether it is a volume or a directory. A source that this user cannot see counts as a directory."""
    if kind == "bind" and _SYSTEM_PATHS.fullmatch(os.path.normpath(source)):
        return False
    return kind == "volume" or (kind == "bind" and (os.path.isdir(source) or not os.path.exists(source)))


def _starts_at_boot(details: ContainerDetails) -> bool:
    """Docker starts a stopped container with the policy `always`, and the plugin repeats a failed start."""
    if failed_without_plugin(details):
        return has_restart_policy(details)
    policy = details["HostConfig"].get("RestartPolicy", {})
    return details["State"]["Status"] == "exited" and policy.get("Name") == "always"


def _explain(
    details: ContainerDetails, project: str, service: str, hosts: Collection[str], *, is_stray: bool
) -> Finding:
    state = "runs here" if details["State"]["Running"] else "would start here at a boot"
    seen = (
        f"service {service} of project {project} {state} ({details['Name'].removeprefix('/')}),"
        f" and also runs on {', '.join(hosts)}"
    )
    removal = (
        f"Where a copy is unwanted, run 'weave place --force' with the other services of that host, and then"
        f" 'docker compose up -d'. That deletes the container of {service}, but not its volumes."
    )
    if is_stray:
        return warning(
            "containers.stray-copy",
            seen,
            why="this copy is on a local network, as after 'docker compose -f', and has its own data",
            fix=advise(f"{FIND_DATA} {removal}"),
        )
    return note(
        "containers.second-copy",
        seen,
        why="each copy has its own data, and clients use the copy on their own host",
        fix=advise(f"Unless these are intended replicas, find out which copy has your data. {removal}"),
    )
