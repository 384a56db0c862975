"""Locks: only one weave command at a time changes this host, or the addresses of one container.

Commands that only read take no lock. Take an owner's lock before the host's, never after it.
"""

from __future__ import annotations

import fcntl
import hashlib
import os
import struct
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Final

from weave_cli.base.error_codes import NoticeCode
from weave_cli.base.errors import HostError
from weave_cli.base.host_files import on_host
from weave_cli.base.reporter import Reporter

_PATH: Final = Path("/run/weave.lock")

_RANGE: Final = struct.Struct("@hhqqi4x")  # struct flock: type, whence, start, length, process
_OWNER_BYTES: Final = 6

#: After this time, scripts learn what they are waiting for.
_QUIET_S: Final = 2.0
_POLL_S: Final = 0.02


@contextmanager
def host_lock(reporter: Reporter, *, path: Path | None = None) -> Iterator[bool]:
    """Hold the lock of this host, until the process ends at the latest; yields whether it had to wait."""

    def take(descriptor: int, is_patient: bool) -> None:
        fcntl.flock(descriptor, fcntl.LOCK_EX | (0 if is_patient else fcntl.LOCK_NB))

    with _held(path, take, None, reporter) as has_waited:
        yield has_waited


@contextmanager
def owner_lock(owner: str, reporter: Reporter, *, path: Path | None = None) -> Iterator[None]:
    """Hold the lock of one owner of addresses, such as a container.

    It covers one byte of the same file, so no container leaves a lock file behind.
    """
    byte = int.from_bytes(hashlib.sha256(owner.encode()).digest()[:_OWNER_BYTES], "big")
    request = _RANGE.pack(fcntl.F_WRLCK, os.SEEK_SET, byte, 1, 0)

    def take(descriptor: int, is_patient: bool) -> None:
        fcntl.fcntl(descriptor, fcntl.F_OFD_SETLKW if is_patient else fcntl.F_OFD_SETLK, request)

    with _held(path, take, byte, reporter):
        yield


@contextmanager
def _held(
    path: Path | None, take: Callable[[int, bool], None], byte: int | None, reporter: Reporter
) -> Iterator[bool]:
    """take: tries to take the lock, or waits for it; raises BlockingIOError if it must not wait."""
    path = on_host(_PATH) if path is None else path
    try:
        descriptor = os.open(path, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o600)
    except OSError as error:
        raise HostError(
            f"cannot open the lock {path}: {error.strerror}", hint="Run weave as root."
        ) from error
    try:
        yield _take_or_wait(path, descriptor, take, byte, reporter)
    finally:
        os.close(descriptor)


def _take_or_wait(
    path: Path, descriptor: int, take: Callable[[int, bool], None], byte: int | None, reporter: Reporter
) -> bool:
    """Returns whether it had to wait; reports a long wait."""
    began = None
    while began is None or time.monotonic() - began < _QUIET_S:
        try:
            take(descriptor, False)
            return began is not None
        except BlockingIOError:
            if began is None:
                began = time.monotonic()
                reporter.progress(f"waiting for {_describe(path, byte)} to end")
            time.sleep(_POLL_S)
    reporter.notice(f"waiting for {_describe(path, byte)} to end", NoticeCode.WAITING)
    take(descriptor, True)
    return True


def _describe(path: Path, byte: int | None) -> str:
    return find_holder(path, byte) or "another weave command"


_PROGRAM: Final = "weave"


def find_holder(path: Path, byte: int | None) -> str | None:
    """Who holds the lock, such as `'weave attach' (pid 4711)`; byte: None for that of the whole file."""
    for process in Path("/proc").iterdir():
        if process.name.isdigit() and process.name != str(os.getpid()):
            # The process may end, or belong to another user.
            with suppress(OSError):
                if any(_is_wanted(line, byte) for line in _list_locks(process, path)):
                    return f"'{_name(process)}' (pid {process.name})"
    return None


def _list_locks(process: Path, path: Path) -> Iterator[Sequence[str]]:
    """Fields of each lock that the process holds on the file; see proc(5), fdinfo."""
    for descriptor in (process / "fd").iterdir():
        # Helper containers see the same file below another directory.
        if Path(os.readlink(descriptor)).name != path.name or not os.path.samefile(descriptor, path):
            continue
        for line in (process / "fdinfo" / descriptor.name).read_text().splitlines():
            label, _, words = line.partition(":")
            if label == "lock":
                yield words.split()


def _is_wanted(words: Sequence[str], byte: int | None) -> bool:
    """words: number, kind, `ADVISORY`, `WRITE`, PID, file, first byte, last byte."""
    if len(words) != 8:
        return False
    return words[1] == "FLOCK" if byte is None else words[1] == "OFDLCK" and words[6] == str(byte)


def _name(process: Path) -> str:
    """The command without its arguments, which may contain a password."""
    words = (process / "cmdline").read_text(errors="replace").split("\0")
    place = next((index for index, word in enumerate(words) if Path(word).name == _PROGRAM), None)
    if place is None:
        return (process / "comm").read_text().strip()
    command = next((word for word in words[place + 1 :] if word and not word.startswith("-")), "")
    return f"{_PROGRAM} {command}".rstrip()
