"""Writes and recognizes the files that a launch adds to the configuration of other programs."""

from __future__ import annotations

import os
from contextlib import suppress
from pathlib import Path
from typing import Final

from weave_cli.base.atomic_files import replace_file
from weave_cli.base.directories import make_directory
from weave_cli.base.host_files import on_host
from weave_cli.base.host_text import read_host_text

#: Every release has written this line.
HEADER: Final = "# Written by 'weave launch', removed by 'weave reset'.\n"


def is_ours(path: str) -> bool:
    with suppress(OSError):
        return HEADER in read_host_text(on_host(path))
    return False


def is_foreign(path: str) -> bool:
    return os.path.lexists(on_host(path)) and not is_ours(path)


def write_public_file(path: Path, text: str) -> None:
    """Write a file and create its directories, readable by all users whatever the umask. Raises OSError."""
    make_directory(path.parent, mode=0o755)
    replace_file(path, text.encode(), mode=0o644)
