"""The host's own /etc/resolv.conf and /etc/hosts as they are at the moment, also from our containers.

Docker copies both into a container when it starts, and never again. The router must not see more of the host
than these two. The plugin commands Docker anyway, so it has the host's /etc and /run below HOST_FILES, and
leaves copies where the router finds them. Without a plugin, the router knows of changes at its next start.

On a host without those containers there is no HOST_FILES, and the files themselves are read.
"""

from __future__ import annotations

import asyncio
import logging
import os
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path
from typing import Final

from weave_cli.base.host_files import HOST_FILES
from weave_cli.base.names import STATE_DIRECTORY
from weave_cli.base.symbolic_links import follow_links

log = logging.getLogger(__name__)

_LOOK_EVERY_S: Final = 2.0


_RESOLV_CONF: Final = "/etc/resolv.conf"
_HOSTS: Final = "/etc/hosts"

#: Where the plugin leaves copies, in the volume that both containers have.
_COPIES: Final = Path(STATE_DIRECTORY, "host")

#: What this file of systemd-resolved says, on every host that has it: ask the daemon on loopback.
_STUB: Final = "/run/systemd/resolve/stub-resolv.conf"
_STUB_CONTENT: Final = "nameserver 127.0.0.53\n"


def read_resolv_conf(path: str) -> str | None:
    """The text of the host's resolv.conf, given as the router's command line has it; None without any."""
    if not Path(path).is_relative_to(HOST_FILES):
        return read_host_file(path, Path("/"))
    return read_newest((_copy_of(_RESOLV_CONF, _COPIES), Path(_RESOLV_CONF)))


def read_host_file(path: str, root: Path) -> str | None:
    """A file of the host whose root directory is `root`; None when it is not there, or out of sight."""
    real = follow_links(path, str(root))
    text = _read(Path(root, real.lstrip("/")))
    return _STUB_CONTENT if text is None and real == _STUB else text


def read_newest(copies: Iterable[Path]) -> str | None:
    """The text of the one that was written last; None when there is none."""
    found: dict[float, Path] = {}
    for copy in copies:
        with suppress(OSError):
            found[copy.stat().st_mtime] = copy
    return _read(found[max(found)]) if found else None


def renew_copies(left: Path = _COPIES, own: Path = Path("/")) -> None:
    """Make a container's two files say what the host's say now, so that look-ups find the same as there."""
    for path in (_RESOLV_CONF, _HOSTS):
        copy = Path(own, path.lstrip("/"))
        text = read_newest((_copy_of(path, left), copy))
        if text is not None and _read(copy) not in (None, text):
            with suppress(OSError):
                copy.write_text(text)  # in place: Docker has mounted the file, so it cannot be replaced


def leave_copies(root: Path = HOST_FILES, left: Path = _COPIES, *, is_first: bool = False) -> None:
    """For the router: what the host's two files say, if that is news. Raises OSError.

    is_first: an older copy may be there, which has to become the newest even if it is right.
    """
    left.mkdir(exist_ok=True)
    # The router can write here: its links must not lead us to files of the host.
    directory = os.open(left, os.O_PATH | os.O_DIRECTORY | os.O_NOFOLLOW)
    try:
        for path in (_RESOLV_CONF, _HOSTS):
            text, copy = read_host_file(path, root), _copy_of(path, Path(f"/proc/self/fd/{directory}"))
            if text is not None and (is_first or _read(copy) != text):
                fresh = copy.with_suffix(".new")
                fresh.unlink(missing_ok=True)
                with fresh.open("x") as file:
                    file.write(text)
                fresh.replace(copy)
    finally:
        os.close(directory)


async def keep_copies() -> None:
    """Leave them whenever there is news, for ever."""
    is_first = True
    while True:
        try:
            leave_copies(is_first=is_first)
            is_first = False
        except OSError as error:
            log.warning("cannot tell the router of the host's resolvers: %s", error)
        await asyncio.sleep(_LOOK_EVERY_S)


def _copy_of(path: str, directory: Path) -> Path:
    return directory / Path(path).name


def _read(path: Path) -> str | None:
    try:
        return path.read_text("utf-8-sig", errors="replace")
    except OSError:
        return None
