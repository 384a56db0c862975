"""Finds Compose services that keep data on this host, and also run on another one.

Intended replicas with a volume look the same, so this is only a note.
"""

from __future__ import annotations

import os
from collections.abc import Collection, Iterator

from weave_cli.attach.records import map_shared_network_ids
from weave_cli.base.fixes import advise
from weave_cli.cli.doctor.context import CheckContext
from weave_cli.cli.doctor.findings import Finding, note
from weave_cli.engine.facts import Facts, has_restart_policy, read_networks
from weave_cli.engine.failed_starts import failed_without_plugin
from weave_cli.engine.lookup import inspect_rows, list_container_rows
from weave_cli.router_api.compose_services import is_in_project
from weave_cli.router_api.container_records import parse_record
from weave_cli.router_api.discovery import ONEOFF_LABEL, PROJECT_LABEL, SERVICE_LABEL
from weave_cli.router_api.report.reports import Report


def check_second_copies(context: CheckContext) -> Iterator[Finding]:
    if context.report is None or "DNS" not in context.report:
        return
    client = context.docker
    shared = map_shared_network_ids(client)
    labels = [PROJECT_LABEL, SERVICE_LABEL, f"{ONEOFF_LABEL}=False"]
    for row in list_container_rows(client, all=True, filters={"label": labels}):
        project, service = row["Labels"][PROJECT_LABEL], row["Labels"][SERVICE_LABEL]
        networks = {shared[name] for name in read_networks(row) if name in shared}
        if hosts := list_other_hosts(context.report, project, service, networks):
            for details in inspect_rows(client, [row]).details:
                if _keeps_data(details) and (details["State"]["Running"] or _starts_at_boot(details)):
                    yield _explain(details, project, service, hosts)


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
        if is_in_project(record, project) and not named_on.isdisjoint(networks):
            origins.add(row["Origin"])
    return sorted(nicknames[origin] or origin for origin in origins if origin in nicknames)


def _keeps_data(details: Facts) -> bool:
    writable = (mount for mount in details.get("Mounts") or () if mount.get("RW"))
    return any(mount["Type"] == "volume" or _is_directory_bind(mount) for mount in writable)


def _is_directory_bind(mount: Facts) -> bool:
    """A source that this user cannot see counts as a directory."""
    return mount["Type"] == "bind" and (os.path.isdir(mount["Source"]) or not os.path.exists(mount["Source"]))


def _starts_at_boot(details: Facts) -> bool:
    """Docker starts a stopped container with the policy `always`, and the plugin repeats a failed start."""
    if failed_without_plugin(details):
        return has_restart_policy(details)
    policy = details["HostConfig"].get("RestartPolicy") or {}
    return details["State"]["Status"] == "exited" and policy.get("Name") == "always"


def _explain(details: Facts, project: str, service: str, hosts: Collection[str]) -> Finding:
    state = "runs here" if details["State"]["Running"] else "would start here at a boot"
    return note(
        "containers.second-copy",
        f"service {service} of project {project} {state} ({details['Name'].removeprefix('/')}),"
        f" and also runs on {', '.join(hosts)}",
        why="each copy has its own data, and clients use the copy on their own host",
        fix=advise(
            "Unless these are intended replicas, find out which copy has your data. Where a copy is unwanted,"
            f" give {service} 'deploy: {{replicas: 0}}' in compose.override.yaml, and run"
            " 'docker compose up -d'. That deletes its container, but not its volumes."
        ),
    )
