"""Corrects a container's own address in /etc/hosts, which Docker 28.0 to 29.0 writes as `::ffff:10.32.0.1`.

Docker writes the line after Join, then calls EndpointOperInfo, and only then starts the container's program.
Meanwhile it holds the container's lock and cannot be asked for the file, so the file is found by its content.
Only on these engines can the plugin's container write to Docker's directory of containers.

The IPAM driver cannot prevent the prefix: Docker parses every form of an IPv4 address into 16 bytes.
"""

from __future__ import annotations

import asyncio
import logging
import os
import re
import time
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from typing import Final

log = logging.getLogger(__name__)

_PREFIX: Final = b"::ffff:"
#: Replaces the prefix, after the tab. The line keeps its length, so a running program never reads a partial
#: file, and the padding marks the line as ours.
_PADDING: Final = b" " * len(_PREFIX)
#: Containers can write to the file.
_MAX_BYTES: Final = 1 << 20
#: File systems may round modification times down.
_MTIME_SLACK_S: Final = 2.0


class HostsFiles:
    """Corrects the /etc/hosts files of containers as Docker calls the driver.

    Errors are only logged, because they must not keep a container from starting.
    """

    def __init__(self, directory: str) -> None:
        """Locate the containers' hosts files.

        directory: Docker's directory of containers; if it does not exist, nothing is corrected.
        """
        self._directory = directory if os.path.isdir(directory) else None
        self._joined_at: dict[str, float] = {}
        self._corrected: dict[str, list[Path]] = {}

    def on_join(self, endpoint_id: str) -> None:
        if self._directory is not None:
            self._joined_at[endpoint_id] = time.time()

    async def correct(self, endpoint_id: str, address: str) -> None:
        """Correct the line of an endpoint that has just joined.

        It reads only the newest files, which takes less time than a switch to another thread on a busy host.
        """
        joined_at = self._joined_at.pop(endpoint_id, None)
        if joined_at is not None and address:
            self._corrected[endpoint_id] = self._correct(address, joined_at)

    async def remove(self, endpoint_id: str, address: str) -> None:
        """Remove the line of an endpoint that leaves, because Docker no longer recognizes it."""
        self._joined_at.pop(endpoint_id, None)
        paths = self._corrected.pop(endpoint_id, None)
        if paths is not None:
            self._remove(address, paths)
        elif self._directory is not None and address:  # it joined before the plugin's start: read all files
            await asyncio.to_thread(self._remove, address, None)

    def _correct(self, address: str, joined_at: float) -> list[Path]:
        field = f"{address}\t".encode()
        corrected = []
        for path, content in self._read_files(since=joined_at - _MTIME_SLACK_S):
            for match in re.finditer(b"^" + re.escape(_PREFIX + field), content, re.MULTILINE):
                _write(path, field + _PADDING, match.start(), truncates=False)
                log.info("corrected %s in /etc/hosts of container %.12s", address, path.parent.name)
                corrected.append(path)
        return corrected

    def _remove(self, address: str, paths: list[Path] | None) -> None:
        line = re.compile(b"^" + re.escape(f"{address}\t".encode() + _PADDING) + b".*\n", re.MULTILINE)
        files = self._read_files(since=0) if paths is None else ((path, _read(path)) for path in paths)
        matches = [(path, content) for path, content in files if line.search(content)]
        # Containers on different networks can have the same address. Rather keep a line than remove another.
        if len(matches) == 1:
            path, content = matches[0]
            _write(path, line.sub(b"", content), 0, truncates=True)
            log.info("removed %s from /etc/hosts of container %.12s", address, path.parent.name)

    def _read_files(self, *, since: float) -> Iterator[tuple[Path, bytes]]:
        assert self._directory is not None
        try:
            names = os.listdir(self._directory)
        except OSError as error:
            log.warning("cannot list %s: %s", self._directory, error.strerror)
            return
        for name in names:
            path = f"{self._directory}/{name}/hosts"
            with suppress(OSError):  # the container was removed, or has never started
                if os.stat(path).st_mtime >= since:
                    yield Path(path), _read(Path(path))


def _read(path: Path) -> bytes:
    """Read a hosts file; empty if it is missing or too large."""
    with suppress(OSError), path.open("rb") as file:
        content = file.read(_MAX_BYTES + 1)
        return content if len(content) <= _MAX_BYTES else b""
    return b""


def _write(path: Path, data: bytes, offset: int, *, truncates: bool) -> None:
    """Write to a hosts file in place, because the container has its inode mounted."""
    try:
        with path.open("r+b") as file:
            file.seek(offset)
            file.write(data)
            if truncates:
                file.truncate()
    except OSError as error:
        log.warning("cannot update /etc/hosts of container %.12s: %s", path.parent.name, error.strerror)
