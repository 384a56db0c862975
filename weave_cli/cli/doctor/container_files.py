"""Reads a container's /etc/hosts and resolv.conf. The container controls their type, size and content."""

from __future__ import annotations

import errno
import ipaddress
import os
import re
import stat
from collections.abc import Collection, Iterator
from contextlib import ExitStack
from io import BytesIO
from typing import Final

from weave_cli.base.host_files import follow_links, on_host
from weave_cli.engine.api_types import ContainerDetails

_MAX_RESOLV_CONF_BYTES: Final = 8192
#: Lists that block advertising have a few megabytes.
_MAX_HOSTS_BYTES: Final = 16 << 20


def read_resolv_conf(details: ContainerDetails) -> str:
    """Return the text of a container's resolv.conf; empty if it cannot be read."""
    try:
        data = _read_lines(str(on_host("/")), details.get("ResolvConfPath") or "/", _MAX_RESOLV_CONF_BYTES)
    except OSError:
        return ""
    return data.decode(errors="replace")


def select_in_hosts_file(details: ContainerDetails, names: Collection[str], root: str) -> set[str]:
    """Return those of the lowercase `names` that a running container finds in its /etc/hosts.

    root: the root directory of its process. Docker's own copy of the file may be hidden by a mount.
    """
    if not names:
        return set()
    try:
        listed = _parse_hosts(_read_lines(root, "/etc/hosts", _MAX_HOSTS_BYTES))
    except (FileNotFoundError, PermissionError):  # the process may have called chroot after it read the file
        listed = _list_configured(details)
    except OSError:
        return set()
    return set(names).intersection(listed)


def _list_configured(details: ContainerDetails) -> Iterator[str]:
    """Yield the names that Docker has written into the container's /etc/hosts."""
    yield (details["Config"].get("Hostname") or "").lower()
    for entry in details["HostConfig"].get("ExtraHosts") or ():
        yield re.split("[:=]", entry)[0].lower()


def _parse_hosts(data: bytes) -> Iterator[str]:
    """Yield the names that the C library would find. It knows no byte-order marks and no UTF-16."""
    for line in BytesIO(data):
        words = (match[0].decode(errors="replace") for match in re.finditer(rb"\S+", line.partition(b"#")[0]))
        try:
            ipaddress.ip_address(next(words, ""))
        except ValueError:
            continue
        yield from map(str.lower, words)


def _read_lines(root: str, path: str, max_bytes: int) -> bytes:
    """Return the whole lines at the start of a regular file, with its symlinks resolved within `root`.

    Raises OSError.
    """
    with ExitStack() as stack:
        # O_PATH does not open the file itself, which could block on a FIFO or have an effect on a device.
        descriptor = os.open(root, os.O_PATH)
        stack.callback(os.close, descriptor)
        for name in filter(None, follow_links(path, root).split("/")):
            # A symlink that has appeared meanwhile would lead to the host's files.
            descriptor = os.open(name, os.O_PATH | os.O_NOFOLLOW, dir_fd=descriptor)
            stack.callback(os.close, descriptor)
        status = os.fstat(descriptor)
        if not stat.S_ISREG(status.st_mode):
            raise OSError(errno.EINVAL, "it is not a regular file")
        descriptor = os.open(f"/proc/self/fd/{descriptor}", os.O_RDONLY | os.O_NONBLOCK)
        stack.callback(os.close, descriptor)
        # Files such as /proc/kmsg, where a read has an effect, have the size 0.
        data = os.read(descriptor, min(status.st_size, max_bytes))
    return data if status.st_size <= max_bytes else data.rpartition(b"\n")[0]
