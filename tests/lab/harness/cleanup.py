"""Cleans a host after a test. Uses the Docker API, because the CLI would take a second per host."""

from __future__ import annotations

from contextlib import closing, suppress
from typing import TYPE_CHECKING, Any, Final

from docker import APIClient
from docker.errors import APIError, DockerException

from tests.lab.harness import used_host
from weave_cli.base.constants import MESH_NETWORK, SHARED_LABEL

if TYPE_CHECKING:
    from tests.lab.harness.hosts import LabHost

#: Docker creates it for the first container of any plugin.
GATEWAY_NETWORK: Final = "docker_gwbridge"
_WEAVE_CONTAINERS: Final = {"/weave", "/weaveplugin", "/weaveproxy"}
#: Prints nothing on a clean host.
_OUTSIDE_OF_DOCKER: Final = """
ip -o link | grep -E ': v?weave'; iptables-save | grep -i weave
ls -d /etc/systemd/system/weave* /run/docker/plugins/weave* /var/lib/weave-config 2>/dev/null || true
"""


def connect(host: LabHost) -> APIClient:
    """Return a client of the host's engine."""
    return APIClient(f"unix://{host.outside('/run/docker.sock')}")


def list_containers(docker: APIClient) -> list[dict[str, Any]]:
    """Return the containers that a clean host does not have."""
    return [row for row in docker.containers(all=True) if row["Names"] != [f"/{used_host.CONTAINER}"]]


def list_networks(docker: APIClient) -> list[dict[str, Any]]:
    """Return the networks that a clean host does not have."""
    return [row for row in docker.networks(filters={"type": "custom"}) if row["Name"] != used_host.NETWORK]


def list_volumes(docker: APIClient) -> list[dict[str, Any]]:
    """Return the volumes that a clean host does not have."""
    return [row for row in docker.volumes()["Volumes"] or () if row["Name"] != used_host.VOLUME]


def remove_users_objects(host: LabHost) -> None:
    """Remove containers, networks and volumes, except weave's own. Raises DockerException."""
    with closing(connect(host)) as docker:
        _remove_containers(docker, keep=_WEAVE_CONTAINERS)
        for network in list_networks(docker):
            if (
                network["Name"] not in (MESH_NETWORK, GATEWAY_NETWORK)
                and SHARED_LABEL not in network["Labels"]
            ):
                docker.remove_network(network["Id"])
        for volume in docker.volumes(filters={"dangling": True})["Volumes"] or ():
            docker.remove_volume(volume["Name"])


def remove_everything(host: LabHost) -> str | None:
    """Remove containers, weave, networks and volumes. Returns an error message, or None."""
    try:
        with closing(connect(host)) as docker:
            return _remove(host, docker) if _find(host, docker) else None
    except DockerException as error:
        return str(error)


def _remove(host: LabHost, docker: APIClient) -> str | None:
    _remove_containers(docker, keep=_WEAVE_CONTAINERS)
    reset = host.sh("weave reset --force")
    if reset.status != 0:
        return str(reset)
    _remove_containers(docker, keep=set())
    for network in list_networks(docker):
        docker.remove_network(network["Id"])
    for volume in list_volumes(docker):
        docker.remove_volume(volume["Name"])
    left = _find(host, docker)
    return f"left behind: {', '.join(left)}" if left else None


def _remove_containers(docker: APIClient, keep: set[str]) -> None:
    for container in list_containers(docker):
        if keep.isdisjoint(container["Names"]):
            with suppress(APIError):  # with --rm, removal may be in progress
                docker.remove_container(container["Id"], v=True, force=True)


def _find(host: LabHost, docker: APIClient) -> list[str]:
    return [
        *(f"container {container['Names']}" for container in list_containers(docker)),
        *(f"volume {volume['Name']}" for volume in list_volumes(docker)),
        *(f"plugin {plugin['Name']}" for plugin in docker.plugins()),  # type: ignore[no-untyped-call]
        *(f"network {network['Name']}" for network in list_networks(docker)),
        *host.run(_OUTSIDE_OF_DOCKER).splitlines(),
    ]
