"""Supports `docker start weave` after `weave stop`, which scripts written for Weave Net use.

`weave stop` removes router, plugin and proxy, and leaves a container with the router's name that has never
run: the resumer. When it is started, it recreates the three as they were, and removes itself. All other
commands ignore it. It uses no volume, and Docker does not start it after a reboot.

It holds copies of the containers that ran, passwords included, in a file that only root can read.
"""

from __future__ import annotations

import base64
import json
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Any, Final

from docker.errors import APIError, NotFound

from weave_cli import __version__
from weave_cli.base.error_codes import Code
from weave_cli.base.errors import DockerError
from weave_cli.base.names import COMPONENT_LABEL, LABEL, PASSWORD_FILE
from weave_cli.base.settings import HOST_ROOT, Settings
from weave_cli.deploy.helper_container import make_container_config
from weave_cli.deploy.own_containers import kill_container, remove_container, write_file
from weave_cli.deploy.specs import LOG_LIMITS
from weave_cli.engine import lookup
from weave_cli.engine.client import Docker, docker_errors
from weave_cli.engine.facts import RESUMER

_RECORD: Final = Path("/weave/resume")
#: Runs only in an image of this build, so the module's path may change between releases.
_PROGRAM: Final = ("python", "-m", "weave_cli.cli.launch.resume_main")
#: The password, and the file that tells a router that it is restarting.
_KEPT_FILES: Final = (PASSWORD_FILE, "/restart.sentinel")
#: Docker sets these itself for containers on the host's network.
_SET_BY_DOCKER: Final = ("Hostname", "Domainname")
_CONFLICT: Final = 409

ContainerCopy = dict[str, Any]
"""A container to recreate: `name`, `config` as in Docker's API, `image_id`, `files` (directory, archive)."""


def copy_container(client: Docker, name: str) -> ContainerCopy | None:
    """Return what is needed to recreate a container; None if it is not running."""
    container = lookup.find_our_container(client, name)
    if container is None or not container.is_ours or not container.is_running:
        return None
    details = lookup.inspect_container(client, container.id)
    assert details is not None
    config = {key: value for key, value in details["Config"].items() if key not in _SET_BY_DOCKER}
    return {
        "name": name,
        "config": {**config, "HostConfig": details["HostConfig"]},
        "image_id": container.image_id,
        "files": list(_read_files(client, container.id)),
    }


def _read_files(client: Docker, container_id: str) -> Iterator[tuple[str, str]]:
    for path in _KEPT_FILES:
        with docker_errors(f"read {path} of container {container_id}"), suppress(NotFound):
            chunks, _ = client.api.get_archive(container_id, path)
            yield path.rpartition("/")[0] or "/", base64.b64encode(b"".join(chunks)).decode()


def find_copied_image(client: Docker, copy: ContainerCopy) -> str:
    """Return the container's image: its name, or its ID if a later build has taken the name.

    Raises DockerError if it was removed.
    """
    for reference in (copy["config"]["Image"], copy["image_id"]):
        if lookup.find_image_id(client, reference) == copy["image_id"]:
            return str(reference)
    raise DockerError(
        f"cannot start {copy['name']} again: its image was removed",
        hint="Run 'weave launch --resume' with the options of the last launch.",
        code=Code.IMAGE,
    )


def create_resumer(client: Docker, settings: Settings, copies: Sequence[ContainerCopy], image: str) -> None:
    """Create the resumer without starting it. image: this build's; others may lack the program."""
    config = make_container_config(settings, image)
    config |= {
        "Cmd": _PROGRAM,
        "Env": [
            "WEAVE_CIDR=none",
            f"WEAVE_CONTAINER_NAME={settings.router_container}",
            f"DOCKER_HOST=unix://{settings.docker_socket}",
            f"{HOST_ROOT}=/proc/1/root",
        ],
        "Labels": {LABEL: __version__, COMPONENT_LABEL: RESUMER},
        **dict.fromkeys(("AttachStdin", "OpenStdin", "StdinOnce"), False),
    }
    # Writable, so that the record can be copied into it, and with a log in case it fails.
    config["HostConfig"] |= {
        "AutoRemove": False,
        "ReadonlyRootfs": False,
        "LogConfig": {"Type": "json-file", "Config": LOG_LIMITS},
    }
    remove_resumers(client)
    with docker_errors("create the container for 'docker start weave'"):
        container_id = _create(client, config, settings.router_container)
        write_file(client, container_id, str(_RECORD), json.dumps(copies).encode())


def list_resumers(client: Docker) -> list[str]:
    """Return the names of the resumers. There are several if one was killed while it ran."""
    rows = lookup.list_container_rows(client, all=True, filters={"label": f"{COMPONENT_LABEL}={RESUMER}"})
    return [row["Names"][0].removeprefix("/") for row in rows if row["Names"]]


def remove_resumers(client: Docker) -> None:
    """Remove all resumers, before a launch and during a reset."""
    for name in list_resumers(client):
        remove_container(client, name)


def stop_resumers(client: Docker) -> None:
    """Kill a resumer that has just started and is waiting for the caller's host lock."""
    for name in list_resumers(client):
        kill_container(client, name)


def read_record() -> list[ContainerCopy]:
    """Return the stored copies. Runs inside the resumer."""
    copies: list[ContainerCopy] = json.loads(_RECORD.read_text())
    return copies


def start_copy(client: Docker, copy: ContainerCopy, image: str) -> None:
    """Recreate and start the container, unless it was launched in the meantime."""
    with docker_errors(f"start {copy['name']} again"):
        try:
            container_id = _create(client, {**copy["config"], "Image": image}, copy["name"])
        except APIError as error:
            if error.status_code != _CONFLICT:
                raise
            return
        for directory, archive in copy["files"]:
            client.api.put_archive(container_id, directory, base64.b64decode(archive))
        client.api.start(container_id)


def _create(client: Docker, config: Mapping[str, Any], name: str) -> str:
    api: Any = client.api  # the SDK has no types for this call
    return str(api.create_container_from_config(config, name)["Id"])
