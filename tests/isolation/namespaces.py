"""Namespaces with loopback as the only device, and nearly empty, read-only system directories."""

from __future__ import annotations

import ctypes
import fcntl
import os
import shutil
import socket
import struct
import sys
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Final

_HIDDEN: Final = ("/etc", "/run", "/var/run", "/var/lib", "/sys/class/net")
#: What the C library, the shells and openssl read.
_COPIED: Final = """
alternatives crypto-policies group hosts ld.so.cache ld.so.conf ld.so.conf.d nsswitch.conf passwd
pki/tls/openssl.cnf protocols services ssl/openssl.cnf
""".split()

_CLONE_FS, _CLONE_NEWNS, _CLONE_NEWUSER, _CLONE_NEWNET = 0x200, 0x20000, 0x10000000, 0x40000000
_MS_RDONLY, _MS_REMOUNT, _MS_BIND, _MS_REC, _MS_PRIVATE = 0x1, 0x20, 0x1000, 0x4000, 0x40000
_SIOCSIFFLAGS, _IFF_UP = 0x8914, 0x1
_CAPABILITY_VERSION_3: Final = 0x20080522
_CAP_NET_ADMIN, _PR_SET_NO_NEW_PRIVS = 12, 38


def enter() -> None:
    """Move the calling thread into new namespaces. It keeps its user and privileges. Raises OSError."""
    user, group = os.geteuid(), os.getegid()
    if user != 0:
        _call("unshare", _CLONE_NEWUSER)
        Path("/proc/self/setgroups").write_text("deny")
        Path("/proc/self/uid_map").write_text(f"{user} {user} 1")
        Path("/proc/self/gid_map").write_text(f"{group} {group} 1")
    _call("unshare", _CLONE_NEWNS | _CLONE_NEWNET)
    _mount("none", "/", _MS_REC | _MS_PRIVATE)
    with socket.socket() as control:
        fcntl.ioctl(control, _SIOCSIFFLAGS, struct.pack("16sH22x", b"lo", _IFF_UP))
    for directory in map(Path, _HIDDEN):
        if directory.is_dir() and not directory.is_symlink():
            _hide(directory)
    if os.getpid() != 1 and os.path.isdir("/proc/1"):  # helper containers reach the host through it
        _mount("tmpfs", "/proc/1", _MS_RDONLY)
    if user != 0:  # the user namespace came with all capabilities
        _call("capset", struct.pack("Ii", _CAPABILITY_VERSION_3, 0), bytes(24))


@contextmanager
def visit() -> Iterator[None]:
    """Run the block in new namespaces. Only root can return from them."""
    directory = os.getcwd()
    with open("/proc/thread-self/ns/mnt") as mounts, open("/proc/thread-self/ns/net") as network:
        try:
            enter()
            yield
        finally:
            _call("unshare", _CLONE_FS)  # setns(2) fails while other threads share the root directory
            _call("setns", mounts.fileno(), _CLONE_NEWNS)
            _call("setns", network.fileno(), _CLONE_NEWNET)
            os.chdir(directory)


def give_up_network_changes() -> None:
    """For a root that has no namespaces, as in a chroot. An audit hook does not see netlink's messages."""
    header = struct.pack("Ii", _CAPABILITY_VERSION_3, 0)
    words = (ctypes.c_uint32 * 6)()
    _call("capget", header, words)
    for index in range(3):  # the low words of the effective, permitted and inheritable sets
        words[index] &= ~(1 << _CAP_NET_ADMIN)
    _call("capset", header, words)
    _call("prctl", _PR_SET_NO_NEW_PRIVS, *map(ctypes.c_ulong, (1, 0, 0, 0)))  # else root's children regain it


def _hide(directory: Path) -> None:
    # A clone may be in /var/lib/jenkins, for example.
    needed = (Path(__file__).parents[2], sys.prefix, sys.base_prefix, tempfile.gettempdir())
    kept = [path for path in map(Path, (*needed, *os.get_exec_path())) if directory in path.parents]
    descriptor = os.open(directory, os.O_PATH)
    original = Path(f"/proc/self/fd/{descriptor}")
    try:
        _mount("tmpfs", directory, 0)
        for path in sorted(kept):
            if (source := original / path.relative_to(directory)).is_dir():
                path.mkdir(parents=True, exist_ok=True)
                _mount(source, path, _MS_BIND | _MS_REC)
        for name in _COPIED if directory == Path("/etc") else ():
            _copy(original / name, directory / name)
        _mount("none", directory, _MS_REMOUNT | _MS_BIND | _MS_RDONLY)
    finally:
        os.close(descriptor)


def _copy(source: Path, target: Path) -> None:
    target.parent.mkdir(parents=True, exist_ok=True)
    if source.is_dir():
        shutil.copytree(source, target, symlinks=True)
    else:
        with suppress(FileNotFoundError):
            shutil.copyfile(source, target)


def _mount(source: str | Path, target: str | Path, flags: int) -> None:
    _call("mount", os.fsencode(source), os.fsencode(target), b"tmpfs", ctypes.c_ulong(flags), b"mode=755")


def _call(function: str, *arguments: object) -> None:
    if getattr(ctypes.CDLL(None, use_errno=True), function)(*arguments) != 0:
        raise OSError(ctypes.get_errno(), f"{function}: {os.strerror(ctypes.get_errno())}")


if __name__ == "__main__":
    enter()
