"""Decodes what the kernel and the host's programs report, in which any byte can occur.

Names of devices, processes and files need not be UTF-8, and a length limit can cut one inside a character.
"""

from __future__ import annotations

import os
from pathlib import Path


def decode_text(data: bytes) -> str:
    """Replace each invalid byte with `?`. Unlike U+FFFD, that keeps a device name within its limit."""
    return data.decode(errors="surrogateescape").encode(errors="replace").decode()


def clean_name(name: str) -> str:
    """Like `decode_text`, for a name from `os` or `socket`, which may contain surrogates."""
    return decode_text(os.fsencode(name))


def read_host_text(path: str | Path) -> str:
    """Raises OSError."""
    return Path(path).read_bytes().decode(errors="replace")


def split_columns(line: bytes) -> list[str]:
    """Split only at ASCII white space, because a name may contain any other."""
    return [decode_text(column) for column in line.split()]


def read_rows(path: str | Path) -> list[list[str]]:
    """Return the columns of each line of a table in /proc. Raises OSError."""
    return [split_columns(line) for line in Path(path).read_bytes().splitlines()]
