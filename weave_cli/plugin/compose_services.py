"""Lists this host's Compose services for weaveDNS, which has no records of stopped containers."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Mapping

from weave_cli.attach.records import list_name_scopes, read_project
from weave_cli.base.constants import PROJECT_LABEL
from weave_cli.engine.api_types import ContainerRow
from weave_cli.engine.connection.client import Docker
from weave_cli.engine.lookup import list_container_rows, list_network_rows
from weave_cli.engine.network_references import read_by_name
from weave_cli.router_api.compose_services import ComposeService
from weave_cli.router_api.container_records import MAX_TEXT_LENGTH
from weave_cli.router_api.discovery import ONEOFF_LABEL, SERVICE_LABEL


def list_services(docker: Docker) -> frozenset[ComposeService]:
    """Return the services that share a network with a container on weave. Raises DockerError."""
    containers = list_container_rows(docker, all=True, filters={"label": PROJECT_LABEL})
    if not containers:
        return frozenset()
    scopes = list_name_scopes(docker)
    names = {row["Id"]: row["Name"] for row in list_network_rows(docker)}
    weave_ids = {name: scopes[key].id for key, name in names.items() if key in scopes}
    return derive_services(containers, weave_ids, names)


def derive_services(
    containers: Iterable[ContainerRow], weave_ids: Mapping[str, str], names: Mapping[str, str] = {}
) -> frozenset[ComposeService]:
    """Group the rows of `docker ps`.

    weave_ids: the IDs that records have for networks, by name. names: those of all networks, by Docker's ID.
    """
    projects: dict[str, dict[str, set[str]]] = defaultdict(lambda: defaultdict(set))
    for row in containers:
        labels = row.get("Labels") or {}
        project = read_project(labels)
        name = labels.get(SERVICE_LABEL, "")[:MAX_TEXT_LENGTH]
        if project and name and labels.get(ONEOFF_LABEL) != "True":
            # Docker resolves no names on its default network.
            projects[project][name] |= read_by_name(row, names).keys() - {"bridge"}
    services = set()
    for project, joined in projects.items():
        clients = sorted(name for name, networks in joined.items() if networks & weave_ids.keys())
        for name, networks in joined.items():
            ids = sorted(weave_ids[network] for network in networks & weave_ids.keys())
            others = networks - weave_ids.keys()
            neighbours = [client for client in clients if others & joined[client]]
            if ids or neighbours:
                services.add(ComposeService(project, name, tuple(ids), tuple(neighbours)))
    return frozenset(services)
