"""Collect the host files that go into the image.

Every file keeps its host path, so search paths in shared objects and in Python stay valid, and tracebacks
show host paths.
"""

from __future__ import annotations

import os
from collections.abc import Iterator
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final

from weave_cli.base.error_codes import Code
from weave_cli.base.errors import HostError
from weave_cli.deploy.image import fips, installation
from weave_cli.deploy.image.libraries import expand_search_path, find_libraries, read_elf, system_directories
from weave_cli.host.system.binaries import SYSTEM_PATH

#: First in PATH, so that `python` is our interpreter whatever its name on the host.
PROGRAMS: Final = Path("/weave/bin")

_LOADER_CACHE: Final = Path("/etc/ld.so.cache")


@dataclass(slots=True)
class FileTree:
    """The image's content by absolute path: real files, and symlinks with their targets."""

    files: set[Path] = field(default_factory=set)
    links: dict[Path, str] = field(default_factory=dict)
    environment: dict[str, str] = field(default_factory=dict)
    texts: dict[str, str] = field(default_factory=dict)
    """Generated files, by their paths in the image."""
    libraries: set[Path] = field(default_factory=set)
    """The files that are shared system libraries."""
    verbatim: set[Path] = field(default_factory=set)
    """The files that verify their own checksums, and so must keep their debug data."""
    _resolved: dict[Path, Path] = field(default_factory=dict)

    def add(self, path: Path) -> Path:
        """Add a host file and every symlink on the way to it, and return its real path."""
        real = self._resolve(path)
        self.files.add(real)
        return real

    def _resolve(self, path: Path) -> Path:
        """Return the real path and record its symlinks. Each directory is resolved only once."""
        if path not in self._resolved:
            self._resolved[path] = self._resolve_uncached(path)
        return self._resolved[path]

    def _resolve_uncached(self, path: Path) -> Path:
        if path == path.parent:
            return path
        parent = self._resolve(path.parent)
        if path.name == "..":
            return parent.parent
        real = parent / path.name
        try:
            link = os.readlink(real)
        except OSError:
            return real
        self.links[real] = link
        return self._resolve(parent / link)


def collect_tree() -> FileTree:
    """Collect all files. Raises HostError if no image can be built from this host or Python."""
    tree = FileTree()
    interpreter = tree.add(installation.find_interpreter())
    tree.links[PROGRAMS / "python"] = str(interpreter)
    distributions = installation.find_distributions()
    for path in installation.find_standard_library():
        tree.add(path)
    for distribution in distributions:
        for path in installation.find_files(distribution):
            tree.add(path)
    for path in installation.find_sources():
        tree.add(path)
    extensions = sorted(path for path in tree.files if ".so" in path.suffixes)
    programs = [_add_program(tree, path) for path in installation.find_host_programs()]
    programs += [tree.add(path) for path in _iptables_extensions(programs)]
    _add_libraries(tree, interpreter, programs, extensions)
    tree.environment = {
        "PATH": f"{PROGRAMS}:/usr/sbin:/usr/bin:/sbin:/bin",
        "PYTHONHOME": installation.python_home(),
        "PYTHONPATH": ":".join(map(str, installation.python_path(distributions))),
        "PYTHONDONTWRITEBYTECODE": "1",
        # These two save the daemons 1.5 MB. Tracebacks then show lines without column markers.
        "MALLOC_ARENA_MAX": "1",
        "PYTHONNODEBUGRANGES": "1",
        "PYTHONNOUSERSITE": "1",
        "PYTHONSAFEPATH": "1",
    }
    if fips.is_fips_mode():
        _add_fips_files(tree, interpreter)
    return tree


def _add_fips_files(tree: FileTree, interpreter: Path) -> None:
    for path in fips.list_configuration_files():
        tree.add(path)
    tree.verbatim = {tree.add(path) for path in fips.find_modules(tree.libraries)}
    tree.libraries |= tree.verbatim
    _add_libraries(tree, interpreter, [], sorted(tree.verbatim))


def _add_program(tree: FileTree, path: Path) -> Path:
    """Add a program so that the daemons find it by its name, and return its real path."""
    if str(path.parent) not in SYSTEM_PATH.split(os.pathsep):
        tree.links[PROGRAMS / path.name] = str(path)
    return tree.add(path)


def _iptables_extensions(programs: list[Path]) -> Iterator[Path]:
    """Yield the match and target modules, which iptables loads by name."""
    directories = system_directories()
    for program in sorted(set(programs)):
        if elf := read_elf(program):  # an installation with its own prefix has them beside its libraries
            directories += expand_search_path(elf, program.parent)
    for directory in dict.fromkeys(directories):
        yield from sorted((directory / "xtables").glob("*.so"))


def _add_libraries(tree: FileTree, interpreter: Path, programs: list[Path], extensions: list[Path]) -> None:
    """Add the shared libraries that the interpreter, programs and extensions need.

    A missing library is an error except for an extension, which is then broken on the host as well.
    """
    libraries = find_libraries([*programs, *extensions], interpreter)
    for name, needed_by in libraries.missing.items():
        if needed_by == interpreter or needed_by in programs:
            raise HostError(
                f"cannot build the image: {needed_by} needs the shared library {name}, which was not found",
                hint="If it is in a non-standard directory, add that to /etc/ld.so.conf and run ldconfig.",
                code=Code.IMAGE,
            )
    tree.libraries |= {tree.add(path) for path in sorted(libraries.paths)}
    if _LOADER_CACHE.exists():
        tree.add(_LOADER_CACHE)
