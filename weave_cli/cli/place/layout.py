"""Finds the files that Compose reads in this directory, and the one that is to have the placement.

That is the override, unless Git tracks it or COMPOSE_FILE leaves it out. The placement then gets a file of
its own, which a line in `.env` adds to COMPOSE_FILE.
"""

from __future__ import annotations

import os
import re
from collections.abc import Sequence
from typing import Final

from weave_cli.base.settings import has_compose_file_variable
from weave_cli.cli.place import sections
from weave_cli.cli.place.compose import Compose, ProjectError
from weave_cli.cli.place.files import ProjectFile
from weave_cli.cli.place.git import Git

#: In Compose's order of preference.
MAIN_FILES: Final = ("compose.yaml", "compose.yml", "docker-compose.yml", "docker-compose.yaml")
_OVERRIDES: Final = (
    "compose.override.yml",
    "compose.override.yaml",
    "docker-compose.override.yml",
    "docker-compose.override.yaml",
)
_SEPARATE: Final = "compose.weave.yaml"
#: See `override.render_fallbacks`.
BEFORE: Final = ".weave-before.yaml"
AFTER: Final = ".weave-after.yaml"
_ENV_COMMENT: Final = "# 'weave place' wrote the next line."
_ENV_LINES: Final = re.compile(rf"^{re.escape(_ENV_COMMENT)}\s+COMPOSE_FILE=.*\n?", re.M)


class NoProjectError(ProjectError):
    """The directory has no Compose file."""


class Layout:
    def __init__(self, compose: Compose, git: Git) -> None:
        """Raises ProjectError and HostError."""
        self._git = git
        env_files = [ProjectFile(name) for name in compose.env_files or (".env",)]
        if compose.env_files and (missing := [file.name for file in env_files if not file.exists]):
            raise ProjectError(f"the env file {missing[0]} does not exist")
        self.env = env_files[-1]
        #: Its text without our lines.
        self.own_env = _ENV_LINES.sub("", self.env.raw_text)
        texts = (*(file.raw_text for file in env_files[:-1]), self.own_env)
        listed: list[str] = []
        self._separator = ":"
        if has_compose_file_variable() or any("COMPOSE_FILE" in text for text in texts):
            listed, self._separator = compose.read_file_list(self.own_env)
        self._is_listed = bool(listed)
        names = listed or self._discover()
        self.directory = os.path.dirname(names[0])
        last = names[-1]
        self._is_found = (
            len(names) > 1 and os.path.basename(last) in (*_OVERRIDES, _SEPARATE) and not git.is_tracked(last)
        )
        #: The files that Compose reads before the override.
        self.sources = [ProjectFile(name) for name in (names[:-1] if self._is_found else names)]
        self.override = ProjectFile(last if self._is_found else self._beside(_SEPARATE))
        self.before, self.after = ProjectFile(self._beside(BEFORE)), ProjectFile(self._beside(AFTER))
        used = {file.path for file in (*self.sources, self.override)}
        candidates = (ProjectFile(self._beside(name)) for name in (*_OVERRIDES, _SEPARATE))
        #: Overrides that Compose does not read. One of them may have an earlier placement.
        self.unused = [file for file in candidates if file.exists and file.path not in used]

    def list_ignored(self) -> list[str]:
        """Return the user's overrides that Compose ignores only because it prefers another one."""
        return [] if self._is_listed else [file.name for file in self.unused if _has_own_content(file)]

    def render_env(self) -> str:
        """Return the text of the env file with which Compose reads the override. Raises ProjectError."""
        if self._is_found:
            return self.own_env
        names = [file.name for file in self.sources]
        if has_compose_file_variable() or self._git.is_unchanged(self.env.name):
            value = self._separator.join((*names, self.override.name))
            place = "the environment" if has_compose_file_variable() else f"{self.env.name}, and commit that"
            cause = "COMPOSE_FILE lists no override" if self._is_listed else f"Git tracks {names[-1]}"
            raise ProjectError(
                f"{cause}, so the placement needs a file of its own",
                hint=f"Set COMPOSE_FILE={value} in {place}. Then run this command again, on each host.",
            )
        value = self._separator.join(
            (*(["${COMPOSE_FILE}"] if self._is_listed else names), self.override.name)
        )
        newline = "\n" * (self.own_env[-1:] not in ("", "\n"))
        return f'{self.own_env}{newline}{_ENV_COMMENT}\nCOMPOSE_FILE="{value}"\n'

    def _beside(self, name: str) -> str:
        return os.path.join(self.directory, name)

    def _discover(self) -> Sequence[str]:
        """An override that has nothing but a placement gives way to one of the user's."""
        main = next(filter(os.path.exists, MAIN_FILES), None)
        if main is None:
            raise NoProjectError("this directory has no Compose file", hint="Go to the project's directory.")
        existing = [ProjectFile(name) for name in _OVERRIDES if os.path.exists(name)]
        own = (
            file.name for file in existing if not _is_only_placement(file) or self._git.is_tracked(file.name)
        )
        stem, suffix = os.path.splitext(main)
        return main, next(own, f"{stem}.override{suffix}")


def _is_only_placement(file: ProjectFile) -> bool:
    return bool(sections.split(file.name, file.text).project) and not _has_own_content(file)


def _has_own_content(file: ProjectFile) -> bool:
    return bool(sections.split(file.name, file.text).own.strip())
