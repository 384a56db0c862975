"""Find the shared objects that programs and extension modules need, as the dynamic loader would."""

from __future__ import annotations

import glob
import os
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final

from weave_cli.deploy.image.elf import Elf, parse_elf

_CONFIGURATION: Final = Path("/etc/ld.so.conf")
_DEFAULT: Final = ("/lib", "/usr/lib", "/lib64", "/usr/lib64", "/usr/local/lib")
#: Debian keeps its libraries in a subdirectory for each architecture.
_BY_ARCHITECTURE: Final = ("/lib/*-linux-*", "/usr/lib/*-linux-*", "/usr/local/lib/*-linux-*")

#: Loaded with dlopen, so no file lists them as dependencies: for thread exit and for name resolution.
_OPENED_AT_RUN_TIME: Final = ("libgcc_s.so.1", "libnss_files.so.2", "libnss_dns.so.2", "libresolv.so.2")


@dataclass(frozen=True, slots=True, kw_only=True)
class Libraries:
    """The result of `find_libraries`."""

    paths: frozenset[Path]
    """The paths at which the dynamic loader finds the libraries."""
    missing: dict[str, Path]
    """Names that cannot be found, each with a file that needs it."""


def system_directories() -> list[Path]:
    """Return the loader's default search directories, with symlinks resolved and without duplicates."""
    names = list(_read_configuration(_CONFIGURATION))
    for pattern in _BY_ARCHITECTURE:
        names += sorted(glob.glob(pattern))
    real = dict.fromkeys(os.path.realpath(name) for name in (*names, *_DEFAULT))
    return [Path(name) for name in real if os.path.isdir(name)]


def find_libraries(objects: Iterable[Path], interpreter: Path) -> Libraries:
    """Find all direct and indirect dependencies of the objects and the interpreter, including the loader."""
    search = _Search(interpreter, system_directories())
    pending = [interpreter, *objects]
    paths = set(search.find_opened_at_run_time())
    pending += paths
    missing: dict[str, Path] = {}
    seen: set[Path] = set()
    while pending:
        path = pending.pop()
        real = path.resolve()
        elf = None if real in seen else read_elf(real)
        seen.add(real)
        if elf is None:
            continue
        for name in (*elf.needed, *((elf.interpreter,) if elf.interpreter else ())):
            library = search.find(name, elf, real.parent)
            if library is None:
                missing.setdefault(name, path)
            elif library not in paths:
                paths.add(library)
                pending.append(library)
    return Libraries(paths=frozenset(paths), missing=missing)


def read_elf(path: Path) -> Elf | None:
    with path.open("rb") as file:
        start = file.read(4)
        return parse_elf(start + file.read()) if start == b"\x7fELF" else None


@dataclass(slots=True)
class _Search:
    """The loader's search rules, with a cache."""

    interpreter: Path
    system: list[Path]
    kinds: dict[Path, tuple[int, int] | None] = field(default_factory=dict)

    def find(self, name: str, needed_by: Elf, origin: Path) -> Path | None:
        """Return where the loader finds `name` for a file in the directory `origin`."""
        if "/" in name:
            name = _expand_origin(name, origin)
            return Path(name) if os.path.exists(name) else None
        own = expand_search_path(needed_by, origin)
        # Extension modules can use the libraries that the interpreter has loaded, wherever they are.
        interpreter_lib = self.interpreter.resolve().parent.parent / "lib"
        for directory in (*own, *self.system, interpreter_lib):
            path = directory / name
            if self._kind(path) == needed_by.kind:
                return path
        return None

    def find_opened_at_run_time(self) -> Iterator[Path]:
        elf = read_elf(self.interpreter.resolve())
        for name in _OPENED_AT_RUN_TIME:
            path = None if elf is None else self.find(name, elf, self.interpreter.resolve().parent)
            if path is not None:
                yield path

    def _kind(self, path: Path) -> tuple[int, int] | None:
        """Return a file's class and machine. Libraries of other architectures may also be installed."""
        if path not in self.kinds:
            elf = read_elf(path) if path.is_file() else None
            self.kinds[path] = None if elf is None else elf.kind
        return self.kinds[path]


def expand_search_path(elf: Elf, origin: Path) -> list[Path]:
    """Return the directories in the RPATH or RUNPATH of a file in the directory `origin`."""
    texts = (_expand_origin(text, origin) for text in elf.search_path)
    return [Path(os.path.normpath(text)) for text in texts if text.startswith("/")]


def _expand_origin(text: str, origin: Path) -> str:
    return text.replace("${ORIGIN}", str(origin)).replace("$ORIGIN", str(origin))


def _read_configuration(path: Path) -> Iterator[str]:
    """Yield the directories in ld.so.conf and the files that it includes."""
    try:
        lines = os.fsdecode(path.read_bytes()).split("\n")
    except OSError:
        return
    for line in lines:
        fields = line.partition("#")[0].split()
        if fields[:1] == ["include"]:
            for pattern in fields[1:]:
                for included in sorted(glob.glob(os.path.join(path.parent, pattern))):
                    yield from _read_configuration(Path(included))
        else:
            yield from fields
