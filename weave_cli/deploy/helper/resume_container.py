"""Supports `docker start weave` after `weave stop`, which scripts written for Weave Net use.

`weave stop` removes router, plugin and proxy, and leaves a container with the router's name that has never
run: the resumer. When it is started, it launches the stored configuration and removes itself. All other
commands ignore it. It uses no volume, and Docker does not start it after a reboot.

Keeping the stopped containers would not work: the router has no access to Docker, so it cannot start the
others, and the volume `weavedb` would stay in use.

If another build was stopped, it holds copies of its containers instead, passwords included, in a file that
only root can read.
"""

from __future__ import annotations

import json
from collections.abc import Iterator, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Any, Final

from weave_cli.base.constants import COMPONENT_LABEL
from weave_cli.base.settings import HOST_ROOT, Settings
from weave_cli.deploy.container_copies import ContainerCopy, create_from_config, read_file
from weave_cli.deploy.helper.helper_container import make_container_config
from weave_cli.deploy.own_containers import (
    kill_container,
    make_labels,
    remove_container,
    rename_container,
    write_file,
)
from weave_cli.deploy.specs import LOG_LIMITS
from weave_cli.engine import lookup
from weave_cli.engine.connection.client import Docker, docker_errors
from weave_cli.engine.container_values import RESUMER

#: Added to the name of a resumer during a launch, to free the name for the router.
ACTIVE_SUFFIX: Final = "-resumer"
_RECORD: Final = Path("/weave/resume")
#: Runs only in an image of this build, so the module's path may change between releases.
_MODULE: Final = "weave_cli.cli.launch.resume_main"


def make_job_config(settings: Settings, image: str, module: str, component: str) -> dict[str, Any]:
    """Describe a helper container that runs a module without a client."""
    config = make_container_config(settings, image)
    config |= {
        "Cmd": ("python", "-m", module),
        "Env": [
            "WEAVE_CIDR=none",
            f"WEAVE_CONTAINER_NAME={settings.router_container}",
            f"DOCKER_HOST=unix://{settings.docker_socket}",
            f"{HOST_ROOT}=/proc/1/root",
        ],
        "Labels": make_labels(component),
        **dict.fromkeys(("AttachStdin", "OpenStdin", "StdinOnce"), False),
    }
    # Writable, so that the record can be copied into it, and with a log in case it fails.
    config["HostConfig"] |= {
        "AutoRemove": False,
        "ReadonlyRootfs": False,
        "LogConfig": {"Type": "json-file", "Config": LOG_LIMITS},
    }
    return config


def create_resumer(client: Docker, settings: Settings, copies: Sequence[ContainerCopy], image: str) -> None:
    """Create the resumer without starting it. image: this build's; others may lack the program."""
    config = make_job_config(settings, image, _MODULE, RESUMER)
    remove_resumers(client)
    with docker_errors("create the container for 'docker start weave'"):
        container_id = create_from_config(client, config, settings.router_container)
        write_file(client, container_id, str(_RECORD), json.dumps(copies).encode())


def list_resumers(client: Docker) -> list[str]:
    """Return the names of the resumers. There are several if one was killed while it ran."""
    rows = lookup.list_container_rows(client, all=True, filters={"label": f"{COMPONENT_LABEL}={RESUMER}"})
    return [row["Names"][0].removeprefix("/") for row in rows if row["Names"]]


def remove_resumers(client: Docker) -> None:
    """Remove the resumers, after a launch and during a reset, except one that runs this launch."""
    for name in list_resumers(client):
        if not (name.endswith(ACTIVE_SUFFIX) and lookup.find_running(client, name)):
            remove_container(client, name)


def set_aside(client: Docker, settings: Settings) -> None:
    """Free the router's name, but keep the resumer in case the launch fails."""
    name = settings.router_container
    kill_container(client, name)  # it may be waiting for the caller's host lock
    rename_container(client, name, name + ACTIVE_SUFFIX)


def put_back(client: Docker, settings: Settings) -> None:
    rename_container(client, settings.router_container + ACTIVE_SUFFIX, settings.router_container)


def stop_resumers(client: Docker) -> None:
    """Kill a resumer that has just started and is waiting for the caller's host lock."""
    for name in list_resumers(client):
        kill_container(client, name)


def read_record() -> list[ContainerCopy]:
    """Return the stored copies. Runs inside the resumer; one that another tool has recreated has none."""
    copies: list[ContainerCopy] = json.loads(_RECORD.read_text()) if _RECORD.exists() else []
    return copies


def list_stored_copies(client: Docker) -> Iterator[ContainerCopy]:
    """Yield the copies that the resumers hold."""
    for name in list_resumers(client):
        if not name.endswith(ACTIVE_SUFFIX):
            with suppress(ValueError):
                yield from json.loads(read_file(client, name, str(_RECORD)))
