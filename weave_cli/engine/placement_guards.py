"""The networks that guard a placed Compose project. They are config-only, so a prune keeps them.

One kind has the name that Compose gives a network without the placement, as after `docker compose -f`. No
container can start on it. The other kind marks this host: the override needs it, and so fails on any other.
In a swarm, Compose does not check that networks exist, so a volume with the same name does that.
"""

from __future__ import annotations

import logging
from collections.abc import Collection, Iterator
from contextlib import suppress
from http import HTTPStatus

from docker.errors import NotFound, create_api_error_from_http_exception
from requests import HTTPError

from weave_cli import __version__
from weave_cli.base.constants import GUARD_LABEL, LABEL, PROJECT_LABEL
from weave_cli.engine.api_types import NetworkRow
from weave_cli.engine.connection.client import Docker, docker_errors, ignoring_error
from weave_cli.engine.container_values import read_labels
from weave_cli.engine.lookup import list_network_rows, list_newest_rows
from weave_cli.engine.networks import remove_network

log = logging.getLogger(__name__)


def ensure_guards(client: Docker, project: str, names: Collection[str]) -> bool:
    """Create the missing guards. Returns False while the project's former bridge still has such a name."""
    existing = {row["Name"]: row for row in list_network_rows(client)}
    is_complete = True
    for name in names:
        if (row := existing.get(name)) and read_labels(row).get(PROJECT_LABEL) == project:
            # A stopped container could not start again without its network.
            if list_newest_rows(client, 1, network=[name, row["Id"]]):
                is_complete = False
                continue
            remove_network(client, row["Id"], name=name)
        elif row:
            continue
        _create_network(client, project, name)
        log.info("created the guard %s of project %s", name, project)
    return is_complete


def _create_network(client: Docker, project: str, name: str) -> None:
    """The SDK cannot create config-only networks."""
    body = {"Name": name, "CheckDuplicate": True, "ConfigOnly": True, "Labels": _make_labels(project)}
    url = f"{client.api.base_url}/v{client.api.api_version}/networks/create"
    with docker_errors(f"create network {name}"), ignoring_error(status=HTTPStatus.CONFLICT):
        try:
            client.api.post(url, json=body, timeout=client.api.timeout).raise_for_status()
        except HTTPError as error:
            create_api_error_from_http_exception(error)


def ensure_guard_volume(client: Docker, project: str, name: str) -> None:
    with docker_errors(f"create volume {name}"):
        client.api.create_volume(name, labels=_make_labels(project))


def list_guards(client: Docker) -> Iterator[NetworkRow]:
    return (row for row in list_network_rows(client) if GUARD_LABEL in read_labels(row))


def remove_guards(client: Docker, project: str | None = None, *, keep: Collection[str] = ()) -> None:
    """Remove the guards of one project, or of all."""
    for row in list_guards(client):
        if project in (None, read_labels(row)[GUARD_LABEL]) and row["Name"] not in keep:
            _remove_volume(client, row["Name"])
            remove_network(client, row["Id"], name=row["Name"])


def _remove_volume(client: Docker, name: str) -> None:
    with docker_errors(f"remove volume {name}"), suppress(NotFound):
        if GUARD_LABEL in (client.api.inspect_volume(name).get("Labels") or {}):
            with ignoring_error(status=HTTPStatus.CONFLICT):  # a refused `docker compose run` has it
                client.api.remove_volume(name)


def _make_labels(project: str) -> dict[str, str]:
    return {LABEL: __version__, GUARD_LABEL: project}
