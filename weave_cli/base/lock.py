"""File locks, so that only one weave command at a time changes the host or a container's addresses.

Read-only commands take no lock. To avoid deadlock, always take an owner's lock before the host's.
"""

from __future__ import annotations

import fcntl
import hashlib
import os
import struct
import time
from collections.abc import Iterator, Sequence
from contextlib import AbstractContextManager, contextmanager, suppress
from pathlib import Path
from typing import Final

from weave_cli.base.clock import read_steady
from weave_cli.base.error_codes import NoticeCode
from weave_cli.base.errors import HostError
from weave_cli.base.host_files import on_host
from weave_cli.base.processes import list_processes, read_name
from weave_cli.base.reporter import Reporter

_PATH: Final = Path("/run/weave.lock")
#: The owner of the containers of `weave connectivity test`.
CONNECTIVITY_TEST: Final = "connectivity test"

_FLOCK: Final = struct.Struct("@hhqqi4x")  # struct flock: type, whence, start, length, process
# From asm-generic/fcntl.h. A Python that was built with old headers does not have them.
_F_OFD_GETLK = 36
_F_OFD_SETLK = 37
_F_OFD_SETLKW = 38
_OWNER_BYTES: Final = 6

#: After this long, the wait is also reported as a notice, which is shown without a terminal.
_NOTICE_AFTER_S: Final = 2.0
_POLL_S: Final = 0.02


def host_lock(reporter: Reporter, *, path: Path | None = None) -> AbstractContextManager[bool]:
    """Hold the host-wide lock, and yield whether it had to wait. The lock is released if the process dies."""
    return _held(path, None, reporter)


def owner_lock(owner: str, reporter: Reporter, *, path: Path | None = None) -> AbstractContextManager[bool]:
    """Hold the lock of one address owner, such as a container.

    It covers one byte of the host's lock file, so containers leave no lock files behind.
    """
    return _held(path, _find_offset(owner), reporter)


def is_owner_locked(owner: str) -> bool:
    """Whether a command holds this owner's lock. Does not take it."""
    request = _FLOCK.pack(fcntl.F_WRLCK, os.SEEK_SET, _find_offset(owner), 1, 0)
    try:
        with on_host(_PATH).open("rb") as file:
            kind, *_ = _FLOCK.unpack(fcntl.fcntl(file, _F_OFD_GETLK, request))
    except FileNotFoundError:
        return False
    return bool(kind != fcntl.F_UNLCK)


def _find_offset(owner: str) -> int:
    return int.from_bytes(hashlib.sha256(owner.encode()).digest()[:_OWNER_BYTES], "big")


@contextmanager
def _held(path: Path | None, offset: int | None, reporter: Reporter) -> Iterator[bool]:
    """Hold a lock for the duration of the block, and yield whether it had to be waited for.

    `offset` is the owner's byte, or None for the host lock.
    """
    path = on_host(_PATH) if path is None else path
    try:
        descriptor = os.open(path, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o600)
    except OSError as error:
        raise HostError(
            f"cannot open the lock file {path}: {error.strerror}", hint="Run weave as root."
        ) from error
    try:
        yield _acquire_or_wait(path, descriptor, offset, reporter)
    finally:
        os.close(descriptor)


def _acquire(descriptor: int, offset: int | None, *, blocking: bool) -> None:
    """Take an owner's lock, or the host lock if `offset` is None.

    Raises BlockingIOError if the lock is taken and the call may not block.
    """
    if offset is None:
        fcntl.flock(descriptor, fcntl.LOCK_EX | (0 if blocking else fcntl.LOCK_NB))
    else:
        request = _FLOCK.pack(fcntl.F_WRLCK, os.SEEK_SET, offset, 1, 0)
        fcntl.fcntl(descriptor, _F_OFD_SETLKW if blocking else _F_OFD_SETLK, request)


def _acquire_or_wait(path: Path, descriptor: int, offset: int | None, reporter: Reporter) -> bool:
    """Take the lock, and return whether that required waiting. A long wait is reported."""
    started_at = None
    while started_at is None or read_steady() - started_at < _NOTICE_AFTER_S:
        try:
            _acquire(descriptor, offset, blocking=False)
            return started_at is not None
        except BlockingIOError:
            if started_at is None:
                started_at = read_steady()
                reporter.progress(f"waiting for {_describe_holder(path, offset)} to finish")
            time.sleep(_POLL_S)
    reporter.notice(f"waiting for {_describe_holder(path, offset)} to finish", NoticeCode.WAITING)
    _acquire(descriptor, offset, blocking=True)
    return True


def _describe_holder(path: Path, offset: int | None) -> str:
    return find_holder(path, offset) or "another weave command"


_PROGRAM: Final = "weave"


def find_holder(path: Path, offset: int | None) -> str | None:
    """Describe the lock's holder, like `'weave attach' (pid 4711)`. `offset` is None for the host lock."""
    for process in list_processes():
        if process.name != str(os.getpid()):
            # The process may exit, or belong to another user.
            with suppress(OSError):
                if any(_is_matching_lock(line, offset) for line in _list_locks(process, path)):
                    return f"'{_command_name(process)}' (pid {process.name})"
    return None


def _list_locks(process: Path, path: Path) -> Iterator[Sequence[str]]:
    """Yield the fields of each lock that the process holds on the file; see fdinfo in proc(5)."""
    for descriptor in (process / "fd").iterdir():
        with suppress(FileNotFoundError):  # closed meanwhile
            # Helper containers see the same file under a different directory.
            if Path(os.readlink(descriptor)).name == path.name and os.path.samefile(descriptor, path):
                lines = (process / "fdinfo" / descriptor.name).read_text().splitlines()
                yield from (line.split()[1:] for line in lines if line.startswith("lock:"))


def _is_matching_lock(fields: Sequence[str], offset: int | None) -> bool:
    """Whether a line of /proc/locks describes this owner's lock, or the host lock.

    The fields are: number, kind, `ADVISORY`, `WRITE`, PID, file, first byte, last byte.
    """
    if len(fields) != 8:
        return False
    return fields[1] == "FLOCK" if offset is None else fields[1] == "OFDLCK" and fields[6] == str(offset)


def _command_name(process: Path) -> str:
    """Return the command without its arguments, which may contain a password."""
    argv = (process / "cmdline").read_text(errors="replace").split("\0")
    position = next((index for index, argument in enumerate(argv) if Path(argument).name == _PROGRAM), None)
    if position is None:
        name = read_name(process)
        return f"{name} -m {argv[2]}" if name.startswith("python") and argv[1:2] == ["-m"] else name
    command = next(
        (argument for argument in argv[position + 1 :] if argument and not argument.startswith("-")), ""
    )
    return f"{_PROGRAM} {command}".rstrip()
