"""Reads the files that `weave place` may change, and writes all of them or none."""

from __future__ import annotations

import os
from collections.abc import Iterator, Mapping
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Final

from weave_cli.base.atomic_files import replace_file, rewrite_file, sync_path
from weave_cli.base.directories import make_directory
from weave_cli.base.interrupts import FINISHED, undone_by, uninterruptible
from weave_cli.cli.place.compose import ProjectError

_MAX_BYTES: Final = 1 << 20


class ProjectFile:
    """A file as it was when the command began. It need not exist."""

    def __init__(self, name: str) -> None:
        self.name = name
        self.path = Path(os.path.realpath(name))  # a symbolic link must stay one
        self.exists = self.path.exists() and not self.path.is_dir()  # `.env` may be a virtual environment
        self.content = b""
        try:
            if self.exists:
                with self.path.open("rb") as file:
                    self.content = file.read(_MAX_BYTES + 1)
        except OSError as error:
            raise ProjectError(f"cannot read {name}: {error.strerror}") from error
        if len(self.content) > _MAX_BYTES:
            raise ProjectError(
                f"{name} is larger than {_MAX_BYTES >> 20} MiB",
                hint="Move large values into files of their own.",
            )
        #: Encodes to the same bytes again, whatever they are.
        self.raw_text = self.content.decode(errors="surrogateescape")

    @property
    def text(self) -> str:
        try:
            return self.content.decode("utf-8-sig")
        except UnicodeDecodeError:
            raise ProjectError(f"{self.name} is not encoded in UTF-8", hint="Save it as UTF-8.") from None

    def check_size(self, text: str) -> None:
        """Refuse a new text that no later command could read, not even to undo the placement."""
        if len(text.encode(errors="surrogateescape")) > _MAX_BYTES:
            raise ProjectError(
                f"{self.name} would be larger than {_MAX_BYTES >> 20} MiB",
                hint="Split the project, or put fewer of its services on external networks.",
            )

    def check_writable(self) -> None:
        directory = next(filter(Path.exists, self.path.parents))
        if os.statvfs(directory).f_flag & os.ST_RDONLY:
            raise ProjectError(
                f"cannot change {self.name}: its file system is read-only",
                hint="Mount it for writing, or move the project.",
            )
        if not os.access(directory, os.W_OK) or (self.exists and not os.access(self.path, os.W_OK)):
            raise ProjectError(f"no permission to change {self.name}", hint="Run the command as its owner.")

    def restore(self) -> None:
        if self.exists and self.path.exists():
            _overwrite(self.path, self.content)
        elif self.exists:
            _create(self.path, self.content, self._mode, self._owner)
        else:
            self.path.unlink()

    def write(self, text: str, model: ProjectFile) -> None:
        """Even under sudo, a new file belongs to the owner of the model. An empty text removes the file."""
        status = (self if self.exists else model).path.stat()
        self._mode, self._owner = status.st_mode & 0o666 | 0o600, (status.st_uid, status.st_gid)
        content = text.encode(errors="surrogateescape")
        if not self.exists:
            make_directory(self.path.parent, mode=0o755)  # a repository need not have `.git/info`
            _create(self.path, content, self._mode, self._owner)
        elif content or os.path.islink(self.name):
            _overwrite(self.path, content)
        else:
            self.path.unlink()


#: The new text of each file that changes.
Edits = Mapping[ProjectFile, str]


@contextmanager
def writing(edits: Edits, model: ProjectFile) -> Iterator[None]:
    """Change these files, and restore them all if that or the block fails."""
    with uninterruptible(FINISHED), ExitStack() as stack:
        for file, text in edits.items():
            if ProjectFile(file.name).content != file.content:
                raise ProjectError(f"{file.name} was changed meanwhile", hint="Run the command again.")
            try:
                file.write(text, model)
            except OSError as error:
                raise ProjectError(f"cannot write {file.name}: {error.strerror}") from error
            stack.enter_context(undone_by(file.restore))
        yield


def _create(path: Path, content: bytes, mode: int, owner: tuple[int, int]) -> None:
    replace_file(path, content, mode=mode, owner=owner if os.geteuid() == 0 else None)


def _overwrite(path: Path, content: bytes) -> None:
    try:
        rewrite_file(path, content)
    except PermissionError:  # only root can give a new file another user's ownership, or a foreign group
        with path.open("r+b") as file:
            file.write(content)
            file.truncate()
        sync_path(path)
