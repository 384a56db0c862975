"""Writes the tar archives that Docker takes: the image, the managed plugin, and files for containers."""

from __future__ import annotations

import io
import tarfile


def add_member(
    tar: tarfile.TarFile, name: str, kind: bytes, mode: int, data: bytes = b"", target: str = ""
) -> None:
    member = tarfile.TarInfo(name.lstrip("/"))
    member.type = kind
    member.mode = mode
    member.linkname = target
    member.size = len(data)
    tar.addfile(member, io.BytesIO(data))


def drain(buffer: io.BytesIO) -> bytes:
    chunk = buffer.getvalue()
    buffer.seek(0)
    buffer.truncate()
    return chunk
