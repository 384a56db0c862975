"""Copies of containers, to run another build again: it may not accept the arguments of this one."""

from __future__ import annotations

import base64
import io
import tarfile
from collections.abc import Iterator, Mapping
from contextlib import suppress
from typing import Any, Final

from docker.errors import APIError, NotFound

from weave_cli.base.constants import PASSWORD_FILE
from weave_cli.base.error_codes import Code
from weave_cli.base.errors import DockerError
from weave_cli.base.password_file import read_password
from weave_cli.engine import lookup
from weave_cli.engine.connection.client import Docker, docker_errors
from weave_cli.engine.container_values import OurContainer, no_such_container

#: The password, and the file that tells a router that it is restarting.
_KEPT_FILES: Final = (PASSWORD_FILE, "/restart.sentinel")
#: Docker sets these itself for containers on the host's network.
_SET_BY_DOCKER: Final = ("Hostname", "Domainname")
_CONFLICT: Final = 409

ContainerCopy = dict[str, Any]
"""A container to recreate: `name`, `config` as in Docker's API, `image_id`, `files` (directory, archive)."""


def copy_container(client: Docker, container: OurContainer) -> ContainerCopy:
    """Return what is needed to recreate a container."""
    if (details := lookup.inspect_container(client, container.id)) is None:
        raise no_such_container(container.name)
    config = {key: value for key, value in details["Config"].items() if key not in _SET_BY_DOCKER}
    return {
        "name": container.name,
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
        hint="Run 'weave launch --resume'.",
        code=Code.IMAGE,
    )


def start_copy(client: Docker, copy: ContainerCopy, image: str) -> None:
    """Recreate and start the container, unless it was launched in the meantime."""
    with docker_errors(f"start {copy['name']} again"):
        try:
            container_id = create_from_config(client, {**copy["config"], "Image": image}, copy["name"])
        except APIError as error:
            if error.status_code != _CONFLICT:
                raise
            return
        for directory, archive in copy["files"]:
            client.api.put_archive(container_id, directory, base64.b64decode(archive))
        client.api.start(container_id)


def create_from_config(client: Docker, config: Mapping[str, Any], name: str) -> str:
    return str(client.api.create_container_from_config(config, name)["Id"])


def read_copied_password(copy: ContainerCopy) -> bytes | None:
    archive = dict(copy["files"]).get(PASSWORD_FILE.rpartition("/")[0])
    return archive and read_password(io.BytesIO(unpack_file(base64.b64decode(archive))), PASSWORD_FILE)


def read_file(client: Docker, container: str, path: str) -> bytes:
    """Return the content of a container's file; empty if it does not exist."""
    with docker_errors(f"read {path} of container {container}"), suppress(NotFound):
        chunks, _ = client.api.get_archive(container, path)
        return unpack_file(b"".join(chunks))
    return b""


def unpack_file(archive: bytes) -> bytes:
    """Return the content of the file in an archive from Docker; empty if it is not a regular file."""
    with tarfile.open(fileobj=io.BytesIO(archive)) as files:
        member = files.next()
        file = files.extractfile(member) if member is not None and member.isreg() else None
        return b"" if file is None else file.read()
