"""Removes what a test has left on a host. Uses Docker's API: its command would take a second per host."""

from __future__ import annotations

from contextlib import closing, suppress
from typing import TYPE_CHECKING, Final

from docker import APIClient
from docker.errors import APIError, DockerException

if TYPE_CHECKING:
    from tests.lab.hosts import LabHost

_OURS: Final = {"/weave", "/weaveplugin", "/weaveproxy"}
#: Prints nothing on a clean host.
_OUTSIDE_OF_DOCKER: Final = """
ip -o link | grep -E ': v?weave'; iptables-save | grep -i weave
ls -d /etc/systemd/system/weave* /run/docker/plugins/weave* 2>/dev/null || true
"""


def remove_everything(host: LabHost) -> str | None:
    """Containers, weave, networks and volumes; what went wrong or stayed, or None."""
    try:
        with closing(APIClient(f"unix://{host.outside('/run/docker.sock')}")) as docker:
            return _remove(host, docker) if _find(host, docker) else None
    except DockerException as error:
        return str(error)


def _remove(host: LabHost, docker: APIClient) -> str | None:
    _remove_containers(docker, keep=_OURS)
    reset = host.sh("weave reset --force")
    if reset.status != 0:
        return str(reset)
    _remove_containers(docker, keep=set())
    for network in docker.networks(filters={"type": "custom"}):
        docker.remove_network(network["Id"])
    for volume in docker.volumes()["Volumes"] or ():
        docker.remove_volume(volume["Name"])
    left = _find(host, docker)
    return f"left behind: {', '.join(left)}" if left else None


def _remove_containers(docker: APIClient, keep: set[str]) -> None:
    for container in docker.containers(all=True):
        if keep.isdisjoint(container["Names"]):
            with suppress(APIError):  # with --rm, it may be going already
                docker.remove_container(container["Id"], v=True, force=True)


def _find(host: LabHost, docker: APIClient) -> list[str]:
    return [
        *(f"container {one['Names']}" for one in docker.containers(all=True)),
        *(f"volume {one['Name']}" for one in docker.volumes()["Volumes"] or ()),
        *(f"plugin {one['Name']}" for one in docker.plugins()),  # type: ignore[no-untyped-call]
        *(f"network {one['Name']}" for one in docker.networks(filters={"type": "custom"})),
        *host.run(_OUTSIDE_OF_DOCKER).splitlines(),
    ]
