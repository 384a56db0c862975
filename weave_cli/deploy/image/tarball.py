"""Write the image as a reproducible tar archive: the same files give the same bytes."""

from __future__ import annotations

import importlib.util
import io
import marshal
import os
import tarfile
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Final

from weave_cli.base.constants import IPTABLES_LOCK, STATE_DIRECTORY, SYSCTL_NET_MOUNT
from weave_cli.base.control_socket import ROUTER_DIRECTORY, RUN_DIRECTORY
from weave_cli.base.error_codes import Code
from weave_cli.base.errors import HostError
from weave_cli.deploy.image.collect import FileTree
from weave_cli.deploy.image.elf import trim_elf
from weave_cli.deploy.tar_streams import add_member, drain
from weave_cli.host.system.firewall_lock import SHARED_LOCK

_DIRECTORIES: Final = {
    "/run": 0o755, "/tmp": 0o1777, "/etc": 0o755, "/proc": 0o755, "/sys": 0o755, "/dev": 0o755,
    STATE_DIRECTORY: 0o700, SYSCTL_NET_MOUNT: 0o755, "/weave/host": 0o755, "/run/docker/plugins": 0o755,
    RUN_DIRECTORY: 0o755, ROUTER_DIRECTORY: 0o755,
}  # fmt: skip
_TEXTS: Final = {
    "/etc/passwd": "root:x:0:0:root:/:/sbin/nologin\n",
    "/etc/group": "root:x:0:\n",
    "/etc/nsswitch.conf": "hosts: files dns\n",
}
_LINKS: Final = {Path(IPTABLES_LOCK): os.path.relpath(SHARED_LOCK, os.path.dirname(IPTABLES_LOCK))}
_PYC_HEADER_SIZE: Final = 16
#: Marks a .pyc as never checked against its source (PEP 552), since image files have no meaningful mtime.
_UNCHECKED_HASH: Final = (1).to_bytes(4, "little")
_CHUNK_SIZE: Final = 1 << 20


def tar_chunks(tree: FileTree, on_progress: Callable[[int, int], None]) -> Iterator[bytes]:
    """Yield the archive in chunks of about 1 MiB, calling `on_progress(files done, total files)`.

    Raises HostError if a file cannot be read.
    """
    buffer = io.BytesIO()
    with tarfile.open(fileobj=buffer, mode="w|", format=tarfile.PAX_FORMAT) as tar:
        for name, mode in sorted(_DIRECTORIES.items()):
            add_member(tar, name, tarfile.DIRTYPE, mode)
        for name, text in sorted({**_TEXTS, **tree.texts}.items()):
            add_member(tar, name, tarfile.REGTYPE, 0o644, text.encode())
        for link, target in sorted({**_LINKS, **tree.links}.items()):
            add_member(tar, str(link), tarfile.SYMTYPE, 0o777, target=target)
        for number, path in enumerate(sorted(tree.files), 1):
            _add_file(tar, path, is_verbatim=path in tree.verbatim)
            on_progress(number, len(tree.files))
            if buffer.tell() >= _CHUNK_SIZE:
                yield drain(buffer)
    yield drain(buffer)


def _add_file(tar: tarfile.TarFile, path: Path, *, is_verbatim: bool) -> None:
    try:
        data = path.read_bytes()
        status = path.stat()
    except OSError as error:
        raise HostError(
            f"cannot build the image: {path}: {error.strerror}",
            hint="The installation may have changed during the build. Run 'weave setup' again.",
            code=Code.IMAGE,
        ) from error
    content = data if is_verbatim else trim_elf(data)
    add_member(tar, str(path), tarfile.REGTYPE, 0o755 if status.st_mode & 0o111 else 0o644, content)
    if path.suffix == ".py":
        code = find_cached_code(path, status) or _compile(path, data)
        if code:
            header = importlib.util.MAGIC_NUMBER + _UNCHECKED_HASH + b"\0" * 8
            name = importlib.util.cache_from_source(str(path))
            add_member(tar, name, tarfile.REGTYPE, 0o644, header + code)


def find_cached_code(source: Path, status: os.stat_result) -> bytes | None:
    """Return the code in the host's .pyc if it matches this source (PEP 552: magic, flags, mtime, size).

    Returns None otherwise, for example after an installation without compilation.
    """
    try:
        cached = Path(importlib.util.cache_from_source(str(source))).read_bytes()
    except OSError:
        return None
    expected = (
        importlib.util.MAGIC_NUMBER
        + b"\0" * 4
        + (int(status.st_mtime) & 0xFFFFFFFF).to_bytes(4, "little")
        + (status.st_size & 0xFFFFFFFF).to_bytes(4, "little")
    )
    return cached[_PYC_HEADER_SIZE:] if cached[:_PYC_HEADER_SIZE] == expected else None


def _compile(path: Path, text: bytes) -> bytes | None:
    """Compile a module to bytecode; None for templates and test data that are not valid Python."""
    try:
        return marshal.dumps(compile(text, str(path), "exec", dont_inherit=True))
    except (SyntaxError, ValueError):
        return None
