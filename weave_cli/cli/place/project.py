"""The Compose project in the current directory: finds, reads and writes its files."""

from __future__ import annotations

import json
import os
import re
from collections.abc import Callable, Mapping
from contextlib import ExitStack, suppress
from functools import cached_property
from pathlib import Path
from typing import Final

from weave_cli.base.atomic_files import replace_file, rewrite_file, sync_path
from weave_cli.base.error_codes import Code
from weave_cli.base.errors import UsageError
from weave_cli.base.interrupts import FINISHED, undone_by, uninterruptible
from weave_cli.base.settings import has_compose_file_variable
from weave_cli.cli.place.compose import Config, read_config
from weave_cli.cli.place.yaml_edits import Changes, Document

#: The override's key for the project's name, its services at the last placement, and the choice of the guard.
RECORD: Final = "x-weave-place"
#: What the placement sets in a service, apart from `deploy.replicas`.
SERVICE_KEYS: Final = frozenset({"dns", "dns_search", "dns_opt", "external_links", "scale"})
#: The override includes this empty file, so that Compose rejects the project under any other name.
NAME_FILE: Final = "placed-as-{}.yaml"
NAME_INCLUDE: Final = NAME_FILE.format("${COMPOSE_PROJECT_NAME}")
#: The guard of an external network follows its name, which a host without an override must still find.
GUARD_SUFFIX: Final = ".needs-override"

#: In Compose's order of preference.
_FILES: Final = ("compose.yaml", "compose.yml", "docker-compose.yml", "docker-compose.yaml")
_OVERRIDES: Final = (
    "compose.override.yml",
    "compose.override.yaml",
    "docker-compose.override.yml",
    "docker-compose.override.yaml",
)


class ProjectError(UsageError):
    """The project cannot be placed as it is."""

    code = Code.COMPOSE_PROJECT


class ProjectFile:
    """A file as it was when the command began. It need not exist."""

    def __init__(self, name: str) -> None:
        self.name = name
        self.path = Path(os.path.realpath(name))  # a symbolic link must stay one
        self.exists = self.path.exists()
        try:
            self.text = self.path.read_bytes().decode() if self.exists else ""
        except OSError as error:
            raise ProjectError(f"cannot read {name}: {error.strerror}") from error
        except UnicodeDecodeError:
            raise ProjectError(f"{name} is not encoded in UTF-8", hint="Save it as UTF-8.") from None

    @cached_property
    def document(self) -> Document:
        try:
            return Document(self.text)
        except ValueError as error:
            raise ProjectError(f"cannot edit {self.name}: {error}") from None

    def check_writable(self) -> None:
        if not os.access(self.path.parent, os.W_OK) or (self.exists and not os.access(self.path, os.W_OK)):
            raise ProjectError(f"no permission to change {self.name}", hint="Run the command as its owner.")

    def restore(self) -> None:
        if self.exists:
            _overwrite(self.path, self.text.encode())
        else:
            self.path.unlink()


class Project:
    def __init__(self) -> None:
        """Read the project. Raises ProjectError, UsageError and HostError."""
        name = next(filter(os.path.exists, _FILES), None)
        if name is None:
            raise ProjectError("this directory has no Compose file", hint="Go to the project's directory.")
        if _sets_compose_file():
            raise ProjectError(
                "COMPOSE_FILE is set, so Compose does not look for an override file",
                hint="Remove it from .env and the environment. List further files under 'include'.",
            )
        self.file = ProjectFile(name)
        self.override = ProjectFile(next(filter(os.path.exists, _OVERRIDES), "compose.override.yaml"))
        #: The project without its override.
        self.base = read_config(self.file.text, is_complete=False)
        #: The services of the last placement; None before the first.
        self.known: list[str] | None = self.override.document.read(RECORD, "services")
        #: The entries of services that an update has removed. Compose rejects them, as they have no image.
        self.leftovers: Changes = {name: None for name in self.known or () if self._is_leftover(name)}
        removals = {"services": self.leftovers, **self.edit_include(checks_name=False)}
        override = self.override.document.edit(removals) if self.leftovers or "include" in removals else None
        self.config = read_config(self.file.text, override) if override else read_config()
        for network in self.config["networks"].values():
            network["name"] = network["name"].removesuffix(GUARD_SUFFIX)
        self.name: str = self.config["name"]
        self.name_file = ProjectFile(NAME_FILE.format(self.name))
        self.services: Mapping[str, Config] = self.config["services"]

    def edit_include(self, *, checks_name: bool) -> Changes:
        """Return the change that adds the name's file to the override, or removes it."""
        entries = self.override.document.read("include") or []
        if checks_name == (NAME_INCLUDE in entries):
            return {}
        entries = [entry for entry in entries if entry != NAME_INCLUDE] + [NAME_INCLUDE] * checks_name
        return {"include": json.dumps(entries) if entries else None}

    def _is_leftover(self, name: str) -> bool:
        entry = self.override.document.read("services", name) or {}
        return name not in self.base["services"] and entry.keys() <= {*SERVICE_KEYS, "deploy"}

    def write(self, texts: Mapping[ProjectFile, str], verify: Callable[[], None]) -> None:
        """Change all of these files, or none if that or `verify` fails."""
        with uninterruptible(FINISHED), ExitStack() as stack:
            for file, text in texts.items():
                if ProjectFile(file.name).text != file.text:
                    raise ProjectError(f"{file.name} was changed meanwhile", hint="Run the command again.")
                try:
                    (_overwrite if file.exists else self._create)(file.path, text.encode())
                except OSError as error:
                    raise ProjectError(f"cannot write {file.name}: {error.strerror}") from error
                stack.enter_context(undone_by(file.restore))
            verify()

    def _create(self, path: Path, content: bytes) -> None:
        """Even under sudo, the new file belongs to the owner of the project."""
        model = self.file.path.stat()
        owner = (model.st_uid, model.st_gid) if os.geteuid() == 0 else None
        replace_file(path, content, mode=model.st_mode & 0o666 | 0o600, owner=owner)


def _overwrite(path: Path, content: bytes) -> None:
    try:
        rewrite_file(path, content)
    except PermissionError:  # only root can give a new file another user's ownership, or a foreign group
        with path.open("r+b") as file:
            file.write(content)
            file.truncate()
        sync_path(path)


def _sets_compose_file() -> bool:
    with suppress(OSError):
        if re.search(rb"(?m)^[^#\w\n]*(?:export +)?COMPOSE_FILE *[=:] *\S", Path(".env").read_bytes()):
            return True
    return has_compose_file_variable()
