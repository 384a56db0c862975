"""Keeps copies of the router's files in the stored configuration's directory, and restores lost ones.

Each copy is replaced atomically, and copies of different ages are valid together: share.json overrides an
older database, and members.json does not depend on it. So a backup program may read them at any time.

The key, the members and the share of the range are copied before a peer or a client learns of a change. The
database follows later. It is marked as a backup, because it may be restored long after that.
"""

from __future__ import annotations

import asyncio
import logging
from collections import deque
from contextlib import suppress
from pathlib import Path
from typing import Final

from weave_cli.base.atomic_files import replace_file
from weave_cli.base.errors import StoreError
from weave_cli.base.secret_files import DATABASE_FILE, MEMBERS_FILE, SHARE_FILE
from weave_cli.daemon.timers import Timer
from weave_cli.router.ipam.journal import SqliteJournal
from weave_cli.router_api.report.reports import Storage
from weave_cli.store.database import Store, find_storage_warning

log = logging.getLogger(__name__)

_URGENT_FILES: Final = (MEMBERS_FILE, SHARE_FILE)
_DELAY_S: Final = 2.0
#: A busy host copies its database at most this often in each period.
_MAX_COPIES: Final = 10
_PERIOD_S: Final = 120.0


def restore_backup(directory: Path, state: Path) -> None:
    """Restore the files that `state` has lost. Raises StoreError."""
    names = [MEMBERS_FILE]
    # Not if only the database is missing: it was moved away as corrupt, and its copy may have the same fault.
    is_lost = not (state / DATABASE_FILE).exists() and not (state / SHARE_FILE).exists()
    if is_lost and (directory / DATABASE_FILE).exists():  # without its mark, the share would look current
        names += [DATABASE_FILE, SHARE_FILE]
    for name in names:
        try:
            if not (state / name).exists() and (content := _read(directory / name)):
                (state / f"{name}-wal").unlink(missing_ok=True)  # an old log would corrupt the database
                replace_file(state / name, content, mode=0o600)
                log.warning("%s was lost: restored it from the backup", state / name)
        except OSError as error:
            raise StoreError(f"cannot restore {state / name}: {error.strerror or error}") from error


class Backup:
    """Keeps the copies in `directory` up to date. A failure is reported and retried, and stops nothing."""

    def __init__(self, directory: Path, store: Store, journal: SqliteJournal) -> None:
        self._directory = directory
        self._store = store
        self._journal = journal
        self._timer = Timer("backup", self._copy_all)
        self._copied_at: deque[float] = deque(maxlen=_MAX_COPIES)
        self._versions: dict[str, tuple[int, ...] | None] = {}
        #: The versions of the copies as we left them.
        self._copy_versions: dict[Path, tuple[int, ...] | None] = {}
        self._copied_commits: int | None = None
        self._seen_changes = 0
        self._errors: dict[str, str] = {}

    def update(self) -> None:
        """Call this after each commit, before anything is sent."""
        if self._copied_commits is None:
            self._copy_all()
        for name in _URGENT_FILES:
            version = _read_version(self._store.path.with_name(name))
            if version != self._versions.get(name):
                self._versions[name] = version
                self._copy(name)
        if self._timer.due is None and (self._errors or self._is_outdated()):
            is_busy = len(self._copied_at) == _MAX_COPIES
            earliest = self._copied_at[0] + _PERIOD_S if is_busy else 0.0
            self._timer.start_at(max(earliest, asyncio.get_running_loop().time() + _DELAY_S))

    def stop(self) -> None:
        """Copy what is still pending."""
        if self._timer.due is not None:
            self._copy_all()
            self._timer.cancel()

    def find_warning(self) -> Storage | None:
        for name, error in self._errors.items():
            return find_storage_warning(self._directory / name, error)
        return None

    def _is_outdated(self) -> bool:
        """Containers that start and stop change nothing in the backup. They only reveal a damaged copy."""
        if self._copied_commits != self._store.lasting_commits:
            return True
        seen, self._seen_changes = self._seen_changes, self._store.count_changes()
        return seen != self._seen_changes and any(
            _read_version(copy) != version for copy, version in self._copy_versions.items()
        )

    def _copy_all(self) -> None:
        self._copied_commits = self._store.lasting_commits
        for name in (DATABASE_FILE, *_URGENT_FILES):
            self._copy(name)
        if self._errors:  # retry soon, so that the warning ends with its cause
            self._timer.start(_DELAY_S)
        else:
            self._copied_at.append(asyncio.get_running_loop().time())

    def _copy(self, name: str) -> None:
        copy = self._directory / name
        try:
            if name == DATABASE_FILE:
                content: bytes | None = self._store.export(self._journal.plan_backup())
            else:
                content = _read(self._store.path.with_name(name))
            if content is None:
                if name == SHARE_FILE:  # the router removes an outdated share; any other file was lost
                    copy.unlink(missing_ok=True)
            elif content != _read(copy):
                replace_file(copy, content, mode=0o600)
            self._copy_versions[copy] = _read_version(copy)
            self._errors.pop(name, None)
        except (OSError, StoreError) as error:
            if name in _URGENT_FILES:  # an outdated copy would bring back revoked hosts or granted addresses
                with suppress(OSError):
                    copy.unlink()
            message = f"cannot update the backup of {name}: {error}"
            if isinstance(error, FileNotFoundError):  # a mount does not follow a directory that is replaced
                message += "; restart the router"
            if self._errors.get(name) != message:
                log.warning("%s", message)
            self._errors[name] = message


def _read(path: Path) -> bytes | None:
    with suppress(FileNotFoundError):
        return path.read_bytes()
    return None


def _read_version(path: Path) -> tuple[int, ...] | None:
    with suppress(OSError):
        status = path.stat()
        return status.st_ino, status.st_mtime_ns, status.st_size
    return None
