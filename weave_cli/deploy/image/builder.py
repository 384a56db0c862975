"""Build the image in Docker, or check that it is current. Nothing is pulled."""

from __future__ import annotations

import contextlib
import json
import re
from collections.abc import Callable, Iterator, Mapping
from typing import Literal

from docker.errors import APIError
from docker.models.images import Image

from weave_cli.base.constants import CONTENT_LABEL, IMAGE_REPOSITORY, image_name
from weave_cli.base.error_codes import Code
from weave_cli.base.errors import DockerError
from weave_cli.base.reporter import Reporter
from weave_cli.deploy.image.collect import FileTree, collect_tree
from weave_cli.deploy.image.recipe import (
    CONTENT_FILE,
    LIBRARIES_LABEL,
    content_id,
    describe_libraries,
    find_changed_libraries,
    find_content_id,
    read_own_content,
)
from weave_cli.deploy.image.tarball import tar_chunks
from weave_cli.engine.connection.client import Docker, docker_errors
from weave_cli.engine.lookup import find_image_id, inspect_image, inspect_rows, list_container_rows

#: stale: built from a different installation. aged: system libraries have been updated since the build.
ImageState = Literal["missing", "stale", "aged", "current"]


def ensure_image(client: Docker, reporter: Reporter) -> None:
    """Build the image unless Docker already has the image of this build."""
    if find_image(client) != "current" and not restore_image(client):
        build_image(client, reporter.progress)


def find_image(client: Docker, *, is_local: bool = False) -> ImageState:
    """Return whether Docker has our image, and whether it was built from this installation.

    is_local: the installation is on Docker's host, so a helper container can check its libraries too.
    Raises DockerError, or HostError if no image can be built on this host.
    """
    if (image := inspect_image(client, image_name())) is None:
        return "missing"
    labels = (image.get("Config") or {}).get("Labels") or {}
    if labels.get(CONTENT_LABEL) != content_id():
        return "stale"
    return "aged" if _has_old_libraries(labels, is_local=is_local) else "current"


def restore_image(client: Docker) -> bool:
    """Re-tag this installation's image if Docker still has it; return whether it does.

    Several machines, each with its own installation, may share one engine.
    """
    current = [image for image in list_images(client, content_id()) if not _has_old_libraries(image.labels)]
    with docker_errors("look up the image"):
        if current:
            current[0].tag(*image_name().split(":"))
    return bool(current)


def list_images(client: Docker, content: str | None = None) -> list[Image]:
    """Return the images that weave has built, newest first: all, or those with this content ID."""
    with docker_errors("list images"):
        images = client.images.list(
            filters={"label": f"{CONTENT_LABEL}={content}" if content else CONTENT_LABEL}
        )
    return list(filter(_is_imported, images))


def _is_imported(image: Image) -> bool:
    """An image that is derived from ours inherits its labels, but not the comment of Docker's import."""
    return bool(image.attrs.get("Comment") == "Imported from -")


def _has_old_libraries(labels: Mapping[str, str], *, is_local: bool = False) -> bool:
    """Whether the host's libraries have changed since the image with these labels was built.

    Inside the image, which cannot rebuild itself, this is False unless `is_local` is set.
    """
    is_checked = is_local or read_own_content() is None
    return is_checked and bool(find_changed_libraries(labels.get(LIBRARIES_LABEL, "")))


def build_image(client: Docker, on_progress: Callable[[str], None]) -> str:
    """Build the image from the running installation, and return its ID.

    The previous image of that name is removed unless it is in use. Raises HostError or DockerError.
    """
    name = image_name()
    content = content_id()
    if read_own_content() is not None:
        raise DockerError(
            f"the image {name} was removed while a helper container was using it", hint="Try again."
        )
    on_progress(f"Building the image {name}: collecting files")
    tree = collect_tree()
    tree.texts[CONTENT_FILE] = f"{content}\n"
    previous_id = find_image_id(client, name)
    repository, _, tag = name.partition(":")
    # The SDK sends an iterator in chunks, so Docker reads the archive while we write it.
    with docker_errors(f"import the image {name}"):
        response = client.api.import_image_from_stream(
            _with_progress(tree, name, on_progress),
            repository=repository,
            tag=tag,
            changes=_dockerfile_changes(tree, content),
        )
    image_id = parse_import_response(response)
    if previous_id is not None and previous_id != image_id:
        _remove_unless_used(client, previous_id)
    return image_id


def parse_import_response(response: str) -> str:
    """Return the image ID from the last line of Docker's progress output. Raises DockerError on failure."""
    lines = [json.loads(line) for line in response.splitlines() if line.strip()]
    for line in lines:
        # Newer engines set only errorDetail; older ones set both.
        message = line.get("error") or (line.get("errorDetail") or {}).get("message")
        if message or "errorDetail" in line:
            raise DockerError(f"cannot import the image: {message or line}", code=Code.IMAGE)
    if not lines:
        raise DockerError("cannot import the image: empty response from Docker", code=Code.IMAGE)
    return str(lines[-1]["status"])


def _remove_unless_used(client: Docker, image_id: str) -> None:
    """Remove the image unless a container uses it or it has another tag."""
    with contextlib.suppress(APIError):
        image = client.images.get(image_id)
        if _is_imported(image) and not image.tags and not _would_removal_block(client):
            client.api.remove_image(image_id)


def _would_removal_block(client: Docker) -> bool:
    """Docker may lock each container to check that an image is unused. A later upgrade removes the image."""
    return bool(inspect_rows(client, list_container_rows(client, all=True)).busy)


def list_outdated_images(client: Docker) -> list[str]:
    """Return the names or IDs of the images of other builds, without those that the user has tagged."""
    return [
        name
        for image in list_images(client)
        if all(re.fullmatch(rf"{IMAGE_REPOSITORY}:[\d.]+", tag) for tag in image.tags)
        and not (image_name() in image.tags and find_content_id() in (None, image.labels[CONTENT_LABEL]))
        for name in image.tags or [str(image.id)]
    ]


def remove_outdated_images(client: Docker) -> None:
    """Remove the images of other builds, unless containers use them."""
    names = list_outdated_images(client)
    if not names or _would_removal_block(client):
        return
    for name in names:
        with docker_errors(f"remove image {name}"), contextlib.suppress(APIError):
            client.api.remove_image(name)


def _with_progress(tree: FileTree, name: str, on_progress: Callable[[str], None]) -> Iterator[bytes]:
    shown = -1

    def show(done: int, total: int) -> None:
        nonlocal shown
        if done * 100 // total > shown:
            shown = done * 100 // total
            on_progress(f"Building the image {name}: {shown}%")

    return tar_chunks(tree, show)


def _dockerfile_changes(tree: FileTree, content: str) -> list[str]:
    """Return the Dockerfile instructions to apply on import."""
    return [
        *(f"ENV {variable}={quote(value)}" for variable, value in tree.environment.items()),
        "WORKDIR /",
        f"LABEL {CONTENT_LABEL}={content}",
        f"LABEL {LIBRARIES_LABEL}={quote(describe_libraries(tree.libraries))}",
    ]


def quote(value: str) -> str:
    """Quote a value for ENV so that Docker takes it literally."""
    return '"' + re.sub(r'([\\"$])', r"\\\1", value) + '"'
