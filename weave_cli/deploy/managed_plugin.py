"""Creates, enables, disables and removes the managed plugin. All operations are idempotent.

Docker creates a plugin from a tar archive with `config.json` and `rootfs/`. The root file system is exported
from weave's image, so nothing is pulled.
"""

from __future__ import annotations

import copy
import io
import json
import tarfile
from collections.abc import Iterator, Mapping
from contextlib import suppress
from typing import TYPE_CHECKING, Any, Final, cast

from docker.errors import NotFound

from weave_cli.base.constants import SWARM_DRIVER
from weave_cli.deploy.own_containers import make_labels
from weave_cli.deploy.tar_streams import add_member, drain
from weave_cli.engine.connection.client import Docker, docker_errors, ignoring_error
from weave_cli.engine.connection.sdk import send_request
from weave_cli.engine.lookup import find_managed
from weave_cli.engine.managed_spec import ManagedPlugin

if TYPE_CHECKING:
    from _typeshed import WriteableBuffer

#: Docker's timeout for a call to the plugin; the plugin's own is 10 s (plugin/server.py).
_CALL_TIMEOUT_S: Final = 30
#: Labels of the exported container; if we are killed, it is removed like a stale helper.
_LABELS: Final = make_labels("helper")
_CHUNK_SIZE: Final = 1 << 20
#: Files that Docker adds to each container, and its mount points.
_EXCLUDED: Final = frozenset({".dockerenv", "dev/console", "dev/pts", "dev/shm"})


def find_ours(client: Docker) -> ManagedPlugin | None:
    """Return the managed plugin; None if there is none, or if weave did not create it."""
    plugin = find_managed(client)
    return None if plugin is None or plugin.version is None else plugin


def create_managed(client: Docker, config: Mapping[str, Any], *, image: str) -> None:
    """Create the plugin from the image, disabled. Takes a few seconds."""
    with docker_errors(f"create plugin {SWARM_DRIVER}"):
        container: str = client.api.create_container(image, command=["true"], labels=_LABELS)["Id"]
        try:
            exported = cast("Iterator[bytes]", client.api.export(container, chunk_size=_CHUNK_SIZE))
            # The SDK only supports directories here.
            send_request(
                client.api,
                "POST",
                "/plugins/create",
                params={"name": SWARM_DRIVER},
                data=pack_plugin(config, exported),
                headers={"Content-Type": "application/x-tar"},
            )
        finally:
            with suppress(NotFound):
                client.api.remove_container(container, force=True)


def enable_managed(client: Docker) -> None:
    """Enable the plugin and wait until it listens. Raises DockerError with Docker's message."""
    with docker_errors(f"enable plugin {SWARM_DRIVER}"), ignoring_error(text="already enabled"):
        client.api.enable_plugin(SWARM_DRIVER, timeout=_CALL_TIMEOUT_S)


def disable_managed(client: Docker) -> None:
    """Disable the plugin, even if networks use it."""
    with docker_errors(f"disable plugin {SWARM_DRIVER}"), suppress(NotFound):
        with ignoring_error(text="already disabled"):
            client.api.disable_plugin(SWARM_DRIVER, force=True)


def remove_managed(client: Docker) -> None:
    """Remove the plugin, even if it is enabled."""
    with docker_errors(f"remove plugin {SWARM_DRIVER}"), suppress(NotFound):
        client.api.remove_plugin(SWARM_DRIVER, force=True)


def pack_plugin(config: Mapping[str, Any], exported: Iterator[bytes]) -> Iterator[bytes]:
    """Build the archive for Docker; exported: the root file system as tar. Both are streamed."""
    buffer = io.BytesIO()
    with tarfile.open(fileobj=buffer, mode="w|", format=tarfile.PAX_FORMAT) as archive:
        add_member(archive, "config.json", tarfile.REGTYPE, 0o644, json.dumps(config).encode())
        add_member(archive, "rootfs", tarfile.DIRTYPE, 0o755)
        with tarfile.open(fileobj=io.BufferedReader(_ChunkReader(exported)), mode="r|") as files:
            for member in files:
                name = member.name.strip("/")
                if not name or name in _EXCLUDED:
                    continue
                content = files.extractfile(member) if member.isreg() else None
                archive.addfile(_move_to_rootfs(member, name), content)
                if buffer.tell() >= _CHUNK_SIZE:
                    yield drain(buffer)
    yield drain(buffer)


def _move_to_rootfs(member: tarfile.TarInfo, name: str) -> tarfile.TarInfo:
    moved = copy.copy(member)  # TarInfo.replace needs Python 3.11.4, but Debian 12 has 3.11.2
    moved.name = f"rootfs/{name}"
    if member.islnk():
        moved.linkname = f"rootfs/{member.linkname.strip('/')}"
    return moved


class _ChunkReader(io.RawIOBase):
    """A stream of bytes as a readable file."""

    def __init__(self, chunks: Iterator[bytes]) -> None:
        self._chunks = chunks
        self._rest = b""

    def readable(self) -> bool:
        return True

    def readinto(self, buffer: WriteableBuffer) -> int:
        self._rest = self._rest or next(self._chunks, b"")
        view = memoryview(buffer)
        data = self._rest[: len(view)]
        view[: len(data)] = data
        self._rest = self._rest[len(data) :]
        return len(data)
