"""`docker start weave` after `weave stop`, with which scripts for Weave Net resume.

`weave stop` removes router, plugin and proxy, and leaves a container with the router's name that has never
run: the resumer. When it is started, it creates the three again as they were, and removes itself. For all
other commands it does not exist. It uses no volume, and Docker does not start it after a reboot.

It has copies of the containers that ran, passwords included, in a file that only root can read.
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
from weave_cli.engine.client import Docker, docker_errors, list_container_rows
from weave_cli.engine.facts import RESUMER

_RECORD: Final = Path("/weave/resume")
_PROGRAM: Final = ("python", "-m", "weave_cli.cli.launch.resume_main")
#: The password, and the file by which a router knows that it has run before (router/assembly.py).
_KEPT_FILES: Final = (PASSWORD_FILE, "/restart.sentinel")
#: Docker sets these itself for containers on the host's network.
_SET_BY_DOCKER: Final = ("Hostname", "Domainname")
_CONFLICT: Final = 409

Copy = dict[str, Any]
"""A container to create again: `name`, `config` as in Docker's API, `image_id`, and `files` as directory and
archive.
"""


def copy_container(client: Docker, name: str) -> Copy | None:
    """None for a container that does not run."""
    found = lookup.find_our_container(client, name)
    if found is None or not found.is_ours or not found.is_running:
        return None
    facts = lookup.inspect_container(client, found.id)
    assert facts is not None
    config = {key: value for key, value in facts["Config"].items() if key not in _SET_BY_DOCKER}
    return {
        "name": name,
        "config": {**config, "HostConfig": facts["HostConfig"]},
        "image_id": found.image_id,
        "files": list(_read_files(client, found.id)),
    }


def _read_files(client: Docker, container_id: str) -> Iterator[tuple[str, str]]:
    for path in _KEPT_FILES:
        with docker_errors(f"read {path} of container {container_id}"), suppress(NotFound):
            pieces, _ = client.api.get_archive(container_id, path)
            yield path.rpartition("/")[0] or "/", base64.b64encode(b"".join(pieces)).decode()


def find_copied_image(client: Docker, copy: Copy) -> str:
    """The image that the container ran: its name, or its ID if a later build has taken the name.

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


def create_resumer(client: Docker, settings: Settings, copies: Sequence[Copy], image: str) -> None:
    """Create it, without starting it. image: of this installation, since others may lack the program."""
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
    # Writable for the record. If it fails, its log says why.
    config["HostConfig"] |= {
        "AutoRemove": False,
        "ReadonlyRootfs": False,
        "LogConfig": {"Type": "json-file", "Config": LOG_LIMITS},
    }
    remove_resumers(client)
    with docker_errors("create the container for 'docker start weave'"):
        made = _create(client, config, settings.router_container)
        write_file(client, made, str(_RECORD), json.dumps(copies).encode())


def list_resumers(client: Docker) -> list[str]:
    """Names; more than one if one was killed at work."""
    rows = list_container_rows(client, all=True, filters={"label": f"{COMPONENT_LABEL}={RESUMER}"})
    return [row["Names"][0].removeprefix("/") for row in rows if row["Names"]]


def remove_resumers(client: Docker) -> None:
    """Before a launch, and at a reset."""
    for name in list_resumers(client):
        remove_container(client, name)


def stop_resumers(client: Docker) -> None:
    """One that was started a moment ago, and waits for the lock that the caller holds."""
    for name in list_resumers(client):
        kill_container(client, name)


def read_record() -> list[Copy]:
    """In the resumer."""
    copies: list[Copy] = json.loads(_RECORD.read_text())
    return copies


def start_copy(client: Docker, copy: Copy, image: str) -> None:
    """Create and start the container again, unless its name is in use: it was launched meanwhile."""
    with docker_errors(f"start {copy['name']} again"):
        try:
            made = _create(client, {**copy["config"], "Image": image}, copy["name"])
        except APIError as error:
            if error.status_code != _CONFLICT:
                raise
            return
        for directory, archive in copy["files"]:
            client.api.put_archive(made, directory, base64.b64decode(archive))
        client.api.start(made)


def _create(client: Docker, config: Mapping[str, Any], name: str) -> str:
    api: Any = client.api  # the SDK has no types for this call
    return str(api.create_container_from_config(config, name)["Id"])
