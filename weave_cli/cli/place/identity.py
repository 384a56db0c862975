"""Finds signs that the project is not the one that has the data, or that it would meet another project."""

from __future__ import annotations

import os
from collections.abc import Iterator, Sequence

from weave_cli.base.constants import PROJECT_LABEL
from weave_cli.cli.doctor.checks.second_copies import list_compose_files
from weave_cli.cli.place.networks import Network
from weave_cli.cli.place.project import Project
from weave_cli.engine.api_types import ContainerRow
from weave_cli.engine.container_values import read_labels, read_networks, read_row_name
from weave_cli.router_api.placements import LocalPlacements, Placement
from weave_cli.router_api.report.reports import Report


def check_identity(project: Project, local: LocalPlacements, rows: Sequence[ContainerRow]) -> Iterator[str]:
    """Under another name, or without one of its files, a project gets other volumes.

    rows: the containers of all projects on this host.
    """
    main = str(project.main.path)
    known = {*map(os.path.realpath, project.files), *project.list_own_files()}
    names = {each.project for each in local.own.placements if each.source.directory == project.directory}
    elsewhere = {each.project: each.source.directory for each in local.own.placements}
    for row in rows:
        name, files = read_labels(row)[PROJECT_LABEL], [*map(os.path.realpath, list_compose_files(row))]
        if main in files:
            names.add(name)
            for file in filter(os.path.isfile, set(files) - known):
                yield f"the project was started with {file}; list all its files in COMPOSE_FILE"
        elif files:
            elsewhere.setdefault(name, os.path.dirname(files[0]))
    # A directory that has been renamed is gone. The original of a copy is still there, or on another host.
    originals = {
        name for name, path in elsewhere.items() if path != project.directory and os.path.isdir(path)
    }
    written = project.written_for
    if written.project and written.peer in ("", local.peer) and written.project not in originals:
        names.add(written.project)
    for name in sorted(names - {project.name}):
        yield (
            f"these files were placed or started as project {name}; to keep its volumes, add"
            f" COMPOSE_PROJECT_NAME={name} to .env"
        )
    last = local.own.find(project.name)
    if last and is_placed_elsewhere(project, last):
        yield f"project {project.name} is placed from {last.source.directory}, of which this may be a copy"


def is_placed_elsewhere(project: Project, last: Placement) -> bool:
    """Whether this host has placed the project from another directory, which still has it."""
    return last.source.directory != project.directory and os.path.exists(last.source.files[0])


def check_neighbours(
    project: Project, new: Sequence[Network], rows: Sequence[ContainerRow], report: Report
) -> Iterator[str]:
    """Other projects must neither be left behind on an old network, nor be found on a new one.

    new: the networks that the project has not been on here.
    """
    records = report["DNS"].get("Containers", ())
    for network in new:
        former = network.config["name"]
        for row in rows if former != network.name else ():
            if read_labels(row)[PROJECT_LABEL] != project.name and former in read_networks(row):
                yield f"container {read_row_name(row)} would stay behind on network {former}"
        users = {
            record.get("Project", "")
            for record in records
            if any(endpoint["Network"] == network.name for endpoint in record["Endpoints"])
        }
        if project.name not in users and (other := max(users, default="")):
            yield f"the shared network {network.name} is in use by project {other}"


def check_network_names(
    project: Project, networks: Sequence[Network], new: Sequence[Network], report: Report
) -> Iterator[str]:
    """An override on another host may have chosen another name for a network."""
    known = {config["name"] for config in project.config["networks"].values()}
    known |= {network.name for network in networks}
    for record in report["DNS"].get("Containers", ()):
        if record.get("Project") != project.name or record["Origin"] == report["Router"]["Name"]:
            continue
        keys = project.services.get(record["Service"], {}).get("networks", ())
        used = {endpoint["Network"] for endpoint in record["Endpoints"]}
        for network in new:
            if network.key in keys and network.name not in used and used - known:
                yield (
                    f"{record['Service']} is on network {min(used - known)} on another host, not on"
                    f" {network.name}, so the hosts do not reach each other until they use the same one"
                )
