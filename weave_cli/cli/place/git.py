"""What Git knows about a project's files. Without Git or a repository, it knows none of them."""

from __future__ import annotations

import os
import re
from collections.abc import Collection, Iterator
from functools import cached_property
from pathlib import Path
from typing import Final

from weave_cli.cli.place.files import ProjectFile
from weave_cli.host.system.binaries import find_program, run_program

_COMMENT: Final = "# weave place\n"


class Git:
    def __init__(self) -> None:
        owner = os.stat(".")
        # Git refuses another user's repository, whose settings could run programs.
        self._user = (owner.st_uid, owner.st_gid) if os.geteuid() == 0 != owner.st_uid else None
        self._directory = os.getcwd()

    def is_tracked(self, path: str) -> bool:
        return self._locate(path) in self._tracked

    def is_unchanged(self, path: str) -> bool:
        """Git lists a submodule as a whole if any of its files has changed."""
        location = Path(self._locate(path))
        return self.is_tracked(path) and self._modified.isdisjoint(map(str, (location, *location.parents)))

    def read_tracked(self, name: str) -> str:
        """Return a file as Git has it; empty if it does not."""
        return self._run("show", f":./{name}")

    def exclude(
        self, names: Collection[str], *, former: Collection[str]
    ) -> Iterator[tuple[ProjectFile, str]]:
        """Yield the change that hides these files from `git status`, and shows the former ones again."""
        if not (output := self._run("rev-parse", "--git-path", "info/exclude", "--show-prefix")):
            return
        path, prefix, _ = output.split("\n")
        file = ProjectFile(path)
        text = file.raw_text

        def format_entry(name: str) -> str:
            pattern = re.sub(r"[][\\*? ]", r"\\\g<0>", os.path.normpath(f"/{prefix}{os.path.relpath(name)}"))
            return f"{_COMMENT}{pattern}\n"

        for name in {*former} - {*names}:
            text = text.replace(format_entry(name), "")
        if missing := [name for name in names if format_entry(name) not in text]:
            ignored = self._run("check-ignore", "--", *missing).splitlines()
            if added := "".join(format_entry(name) for name in missing if name not in ignored):
                text += "\n" * (text[-1:] not in ("", "\n")) + added
        if text != file.raw_text:
            yield file, text

    @cached_property
    def _tracked(self) -> set[str]:
        return self._list_files(self._directory, "ls-files", "-z", "--recurse-submodules", "--", ":/")

    @cached_property
    def _modified(self) -> set[str]:
        top = self._run("rev-parse", "--show-toplevel").removesuffix("\n")
        return self._list_files(top, "--no-optional-locks", "diff", "--name-only", "--no-relative", "-z")

    def _list_files(self, directory: str, *arguments: str) -> set[str]:
        names = filter(None, self._run(*arguments).split("\0"))
        return {os.path.normpath(os.path.join(directory, name)) for name in names}

    def _locate(self, path: str) -> str:
        """Git tracks a symbolic link itself."""
        return str(Path(path).parent.resolve() / Path(path).name)

    def _run(self, *arguments: str) -> str:
        if not find_program("git"):
            return ""
        result = run_program(["git", *arguments], user=self._user)
        return result.stdout if result.returncode == 0 else ""
