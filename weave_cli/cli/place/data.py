"""Finds out which volumes and directories of a project are data, and whether this host has any in them."""

from __future__ import annotations

import hashlib
import os
import re
from collections.abc import Collection, Iterator, Mapping
from contextlib import suppress
from enum import Enum, auto
from functools import cache
from pathlib import Path
from typing import Final, NamedTuple

from weave_cli.base.errors import DockerError
from weave_cli.cli.doctor.checks.second_copies import is_data_mount
from weave_cli.cli.place.compose import Config, list_services
from weave_cli.cli.place.project import Project
from weave_cli.deploy.own_containers import inspect_volume
from weave_cli.engine.api_types import ContainerRow
from weave_cli.engine.connection.client import Docker
from weave_cli.engine.lookup import inspect_image

#: Git cannot track an empty directory, so projects put such a file into one that is meant for data.
_PLACEHOLDER: Final = re.compile(r"\.(git)?keep|\.gitignore|\.placeholder|\.empty|readme(\.\w+)?", re.I)
#: A submodule's link to its repository, and env files, which each host has anyway.
_NO_DATA: Final = re.compile(r"\.git|.*\.env")


class Content(Enum):
    EMPTY = auto()
    SETTINGS = auto()
    """Only unchanged files from Git."""
    DATA = auto()


class Mount(NamedTuple):
    source: str
    """The path of a directory, or the key of a volume in the project."""
    is_writable: bool

    def find_common(self, other: Mount) -> str | None:
        """Return what both can see, if at least one can write it."""
        outer, inner = sorted((self.source, other.source), key=len)
        is_shared = inner == outer or inner.startswith(f"{outer}/")
        return inner if is_shared and (self.is_writable or other.is_writable) else None


def map_mounts(config: Config) -> dict[str, list[Mount]]:
    """Return for each service the volumes and directories that it or another one can write."""
    mounts = {
        name: [
            Mount(mount["source"].replace("$$", "$"), not mount.get("read_only"))
            for container in (service, *service.get("pre_start", ()))
            for mount in container.get("volumes", ())
            if "source" in mount and is_data_mount(mount["type"], mount["source"])
        ]
        for name, service in list_services(config).items()
    }
    writable = {mount for each in mounts.values() for mount in each if mount.is_writable}
    return {name: [m for m in each if any(map(m.find_common, writable))] for name, each in mounts.items()}


class ProjectData:
    def __init__(self, project: Project, docker: Docker) -> None:
        self._project = project
        self._docker = docker
        self._own_files = project.list_own_files()
        self._read_directory = cache(self._classify)
        self._list_image_volumes = cache(self._inspect_volumes)
        self.mounts = map_mounts(project.config)
        #: For each service, digests that identify its data on all hosts.
        self.keys: Mapping[str, tuple[str, ...]] = {
            name: tuple(sorted(set(self._list_keys(name)))) for name in project.services
        }

    def make_key(self, source: str) -> str:
        """A directory in the project has the same key on each host, wherever the project is."""
        parents = (Path(source), *Path(source).parents) if os.path.isabs(source) else ()
        top = next((path for path in parents if os.path.realpath(path) == self._project.directory), None)
        name = f"./{os.path.relpath(source, top)}" if top else source
        return hashlib.sha256(os.fsencode(name)).hexdigest()[:12]

    def is_settings(self, source: str) -> bool:
        return os.path.isabs(source) and self._read_directory(source) is Content.SETTINGS

    def has_data(self, source: str) -> bool:
        """Whether this host has anything there. What the user cannot see counts as data."""
        if os.path.isabs(source):
            return self._read_directory(source) is Content.DATA
        name = self._project.config["volumes"].get(source, {}).get("name", f"{self._project.name}_{source}")
        if (volume := inspect_volume(self._docker, name)) is None:
            return False
        if volume.get("Driver") != "local" or volume.get("Options"):  # it is mounted only while in use
            return True
        try:
            return bool(os.listdir(volume["Mountpoint"]))
        except OSError:
            return True

    def keeps_data(self, row: ContainerRow) -> bool:
        """Whether a container that has run can write to a volume, or to a directory that is not settings."""
        return row["State"] != "created" and any(
            mount.get("RW")
            and is_data_mount(mount["Type"], mount.get("Source", ""))
            and not (mount["Type"] == "bind" and self.is_settings(mount["Source"]))
            for mount in row.get("Mounts") or ()
        )

    def _list_keys(self, name: str) -> Iterator[str]:
        sources = (mount.source for mount in self.mounts[name])
        yield from (self.make_key(source) for source in sources if not self.is_settings(source))
        if self._has_anonymous_volume(self._project.services[name]):
            yield self.make_key(f"service {name}")

    def _has_anonymous_volume(self, service: Config) -> bool:
        mounts = service.get("volumes", ())
        if any(mount["type"] == "volume" and "source" not in mount for mount in mounts):
            return True
        targets = {
            *(mount["target"] for mount in mounts),
            *(t.partition(":")[0] for t in service.get("tmpfs", ())),
        }
        paths = self._list_image_volumes(service["image"]) if "image" in service else ()
        return bool({*map(os.path.normpath, paths)} - {*map(os.path.normpath, targets)})

    def _inspect_volumes(self, name: str) -> Collection[str]:
        image = None
        with suppress(DockerError):  # this host may not have it yet
            image = inspect_image(self._docker, name)
        return ((image or {}).get("Config") or {}).get("Volumes") or ()

    def _classify(self, directory: str) -> Content:
        errors: list[OSError] = []
        content, has_empty_files = Content.EMPTY, False
        for parent, directories, files in os.walk(os.path.realpath(directory), onerror=errors.append):
            directories[:] = [name for name in directories if name != ".git"]
            for name in files:
                if (path := os.path.join(parent, name)) in self._own_files or _NO_DATA.fullmatch(name):
                    continue
                if self._project.git.is_unchanged(path):
                    content = content if _PLACEHOLDER.fullmatch(name) else Content.SETTINGS
                elif _is_empty(path):
                    has_empty_files = True
                else:
                    return Content.DATA
        # Among settings, they are what Docker has created as the targets of other mounts.
        if has_empty_files and content is Content.EMPTY:
            return Content.DATA
        # Only a database's own user may be able to read its directory.
        return content if all(isinstance(error, FileNotFoundError) for error in errors) else Content.DATA


def _is_empty(path: str) -> bool:
    with suppress(OSError):
        return os.lstat(path).st_size == 0
    return False
