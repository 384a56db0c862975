"""Follows symbolic links below another root directory, as the kernel does after chroot."""

from __future__ import annotations

import os
from typing import Final

_MAX_LINKS: Final = 40  # as the kernel has it


def follow_links(path: str, root: str) -> str:
    """`os.path.realpath` of those whose root directory is `root`."""
    waiting = [part for part in path.split("/") if part]
    found: list[str] = []
    links = 0
    while waiting:
        part = waiting.pop(0)
        if part in (".", ".."):
            found = found[:-1] if part == ".." else found
            continue
        try:
            target = os.readlink(os.path.join(root, *found, part))
        except OSError:
            found.append(part)
            continue
        links += 1
        if links > _MAX_LINKS:
            return path
        found = [] if target.startswith("/") else found
        waiting = [*(one for one in target.split("/") if one), *waiting]
    return "/" + "/".join(found)
