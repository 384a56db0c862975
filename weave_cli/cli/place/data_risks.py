"""Finds the ways in which a placement could separate a service from its data. `--force` accepts them."""

from __future__ import annotations

import os
from collections.abc import Collection, Iterator, Sequence
from contextlib import suppress
from typing import Final

from weave_cli.base.errors import DockerError
from weave_cli.cli.doctor.checks.second_copies import is_data_mount, keeps_data, list_compose_files
from weave_cli.cli.place.compose import Config, is_on
from weave_cli.cli.place.networks import Network
from weave_cli.cli.place.project import RECORD, Project
from weave_cli.deploy.own_containers import inspect_volume
from weave_cli.engine.connection.client import Docker
from weave_cli.engine.container_values import read_labels, read_networks, read_row_name
from weave_cli.engine.lookup import inspect_image, list_container_rows
from weave_cli.router_api.discovery import ONEOFF_LABEL, PROJECT_LABEL, SERVICE_LABEL
from weave_cli.router_api.report.host_states import HostState, list_hosts
from weave_cli.router_api.report.reports import Report

MOVE_HINT: Final = (
    "To move a service, stop it on its old host, and copy its volumes and directories to the new one. Then"
    " place the project with --force and run 'docker compose up -d', first on the old host.\n"
    "If the result is what you want, as with replicas that each have their own data, or a directory that is"
    " only a copy, add --force."
)


def list_other_hosts(report: Report, project: str, service: str) -> list[str]:
    """Return the other hosts that have a container of the service, running or not."""
    router, dns = report["Router"], report["DNS"]
    nicknames = {
        peer["Name"]: peer["NickName"] for peer in (*router.get("UnreachablePeers", ()), *router["Peers"])
    }
    rows = (*dns.get("Services", ()), *dns.get("Containers", ()))
    origins = {row["Origin"] for row in rows if (row.get("Project"), row["Service"]) == (project, service)}
    return sorted(nicknames.get(origin) or origin for origin in origins - {router["Name"]})


def _list_absent_hosts(report: Report) -> list[str]:
    """Any of them may have started a service since it was last seen."""
    return [
        host.label
        for host in list_hosts(report)
        if not host.is_in_mesh or host.state is HostState.NOT_RESPONDING
    ]


class DataRisks:
    def __init__(self, project: Project, networks: Sequence[Network], docker: Docker, report: Report) -> None:
        self._project = project
        self._networks = networks
        self._docker = docker
        self._report = report
        labels = [SERVICE_LABEL, f"{ONEOFF_LABEL}=False"]
        self._rows = list_container_rows(docker, all=True, filters={"label": labels})
        self._own = [row for row in self._rows if read_labels(row).get(PROJECT_LABEL) == project.name]

    def list_risks(self, here: Collection[str]) -> list[str]:
        services = self._project.services
        shared = {network.name for network in self._networks}
        joined = {
            read_labels(row)[SERVICE_LABEL] for row in self._own if shared.intersection(read_networks(row))
        }
        placed = {name for name in (*(self._project.known or ()), *joined) if is_on(services.get(name, {}))}
        risks = [*self._check_identity(), *self._check_neighbours(), *self._check_other_hosts()]
        for name in services:
            if name not in here:
                risks += self._check_leaving(name)
            elif name not in placed & joined:  # the override alone may be a copy of another host's
                risks += self._check_arriving(name, was_placed=name in placed)
        for name in sorted(here):
            for other in sorted(services.keys() - here):
                is_known = name in placed and not is_on(services[other])
                if not is_known and (common := _list_data(services[name], services[other])):
                    risks.append(f"{name} shares {min(common)} with {other}, which would run elsewhere")
        return list(dict.fromkeys(risks))

    def _check_identity(self) -> Iterator[str]:
        """Under another name, or without one of its files, a project gets other volumes."""
        project = self._project
        names = {project.override.document.read(RECORD, "project") or project.name}
        for row in self._rows:
            files = set(map(os.path.realpath, list_compose_files(row)))
            if str(project.file.path) in files:
                names.add(read_labels(row).get(PROJECT_LABEL))
                for file in filter(
                    os.path.isfile, files - {str(project.file.path), str(project.override.path)}
                ):
                    yield f"the project was started with {file}, which Compose reads only with -f"
        for name in sorted(names - {project.name}):
            yield (
                f"project {name} has used the same files; if that is this project's former name, add"
                f" COMPOSE_PROJECT_NAME={name} to .env to keep its volumes; if not, give --no-guard too"
            )

    def _check_neighbours(self) -> Iterator[str]:
        """Other projects must neither be left behind on an old network, nor be found on a new one."""
        # A directory with a hand-written override may be a copy of the project that uses the network.
        for network in (each for each in self._networks if each.is_new or self._project.known is None):
            former = network.config["name"]
            for row in self._rows if network.is_new else ():
                if row not in self._own and former in read_networks(row):
                    yield f"container {read_row_name(row)} would stay behind on network {former}"
            users = {
                record.get("Project", "")
                for record in self._report["DNS"].get("Containers", ())
                if any(endpoint["Network"] == network.name for endpoint in record["Endpoints"])
            }
            if self._project.name not in users and (other := max(users, default="")):
                yield f"the shared network {network.name} is in use by project {other}"

    def _check_other_hosts(self) -> Iterator[str]:
        """A hand-written override on another host may have chosen another name for a network."""
        project = self._project
        known = {config["name"] for config in project.config["networks"].values()}
        known |= {network.name for network in self._networks}
        for record in self._report["DNS"].get("Containers", ()):
            if record.get("Project") != project.name or record["Origin"] == self._report["Router"]["Name"]:
                continue
            keys = project.services.get(record["Service"], {}).get("networks", ())
            used = {endpoint["Network"] for endpoint in record["Endpoints"]}
            for network in self._networks:
                if network.is_new and network.key in keys and network.name not in used and used - known:
                    yield (
                        f"{record['Service']} is on network {min(used - known)} on another host, not on"
                        f" {network.name}; copy the section 'networks' from that host's override"
                    )

    def _check_leaving(self, name: str) -> Iterator[str]:
        service = self._project.services[name]
        if any(keeps_data(row) for row in self._own if read_labels(row)[SERVICE_LABEL] == name):
            yield f"{name} would be turned off, but its container on this host has data"
        elif is_on(service):  # after `docker compose down`
            for source in sorted(_list_data(service, service)):
                volume = self._project.config.get("volumes", {}).get(source)
                if inspect_volume(self._docker, volume["name"]) if volume else _has_files(source):
                    yield f"{name} would be turned off, but its data is in {source} on this host"

    def _check_arriving(self, name: str, *, was_placed: bool) -> Iterator[str]:
        if not self._has_data(self._project.services[name]):
            return
        if hosts := list_other_hosts(self._report, self._project.name, name):
            yield f"{name} would be turned on, but it has data and a container on {', '.join(hosts)}"
        elif not was_placed and (absent := _list_absent_hosts(self._report)):
            yield f"{name} would be turned on, but its data may be on an absent host: {', '.join(absent)}"

    def _has_data(self, service: Config) -> bool:
        image = None
        with suppress(DockerError):  # the service may have no image yet
            image = inspect_image(self._docker, service.get("image") or "?")
        has_anonymous = any(
            mount["type"] == "volume" and "source" not in mount for mount in service.get("volumes", ())
        )
        return bool(
            has_anonymous
            or _list_data(service, service)
            or (image and (image.get("Config") or {}).get("Volumes"))
        )


def _has_files(directory: str) -> bool:
    try:
        with os.scandir(directory) as entries:
            return any(entries)
    except OSError as error:  # only a database's own user may be able to read its directory
        return not isinstance(error, FileNotFoundError)


def _list_data(first: Config, second: Config) -> set[str]:
    """Return the named volumes and directories that both services mount, and that at least one can write."""
    mounts = [
        {
            mount["source"]: not mount.get("read_only")
            for mount in service.get("volumes", ())
            if "source" in mount and is_data_mount(mount["type"], mount["source"])
        }
        for service in (first, second)
    ]
    return {source for source in mounts[0].keys() & mounts[1] if mounts[0][source] or mounts[1][source]}
