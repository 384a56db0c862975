"""Find what goes into the image: the running Python, its packages, weave itself and iptables.

For a virtual environment, including pipx's, the base interpreter is used.
"""

from __future__ import annotations

import os
import re
import shutil
import sys
import sysconfig
import time
from collections.abc import Iterator, Set
from dataclasses import dataclass
from importlib import metadata
from pathlib import Path
from typing import Final, NamedTuple

from weave_cli.base.error_codes import Code
from weave_cli.base.errors import HostError
from weave_cli.host.system.binaries import SYSTEM_PATH

Distribution = metadata.Distribution

_OWN_DISTRIBUTION: Final = "weave-cli"
_PACKAGE: Final = Path(__file__).resolve().parents[2]

#: Parts of the standard library that no daemon needs.
_EXCLUDED: Final = frozenset(
    {
        "__pycache__", "dist-packages", "ensurepip", "idlelib", "lib2to3", "pydoc_data", "site-packages",
        "test", "tests", "tkinter", "turtledemo", "turtle.py", "venv",
    }
)  # fmt: skip

#: Name prefixes of further unneeded parts. Some would pull in libraries; Tcl/Tk pulls in all of X11.
_EXCLUDED_PREFIXES: Final = (
    "_tkinter.", "_test", "_ctypes_test", "xxlimited", "xxsubtype", "readline.", "_curses", "_gdbm.", "_dbm.",
    "config-",
)  # fmt: skip

#: Files that only compilers and type checkers need.
_EXCLUDED_SUFFIXES: Final = frozenset({".pyc", ".pyi", ".pyx", ".pxd", ".h", ".c", ".a"})

_IPTABLES: Final = (
    "iptables", "iptables-restore", "iptables-nft", "iptables-nft-restore", "iptables-legacy",
    "iptables-legacy-restore",
    "ip6tables", "ip6tables-restore", "ip6tables-nft", "ip6tables-nft-restore", "ip6tables-legacy",
    "ip6tables-legacy-restore",
)  # fmt: skip
#: `weave doctor` uses it to copy the host's tables for probing. A host without nftables may lack it.
_NFT: Final = "nft"


class Requirement(NamedTuple):
    """The normalized names in a requirement such as `aiohttp[speedups]`."""

    name: str
    extras: frozenset[str]


def find_interpreter() -> Path:
    """Return the base interpreter. Raises HostError if it cannot be put into an image."""
    if sys.platform != "linux" or sys.implementation.name != "cpython":
        raise HostError(
            f"cannot build the image from {sys.implementation.name} on {sys.platform}",
            hint="Run weave with CPython on Linux.",
            code=Code.IMAGE,
        )
    path = Path(getattr(sys, "_base_executable", None) or sys.executable)
    if not path.is_file():
        raise HostError(
            f"cannot build the image: the Python interpreter {path} no longer exists",
            hint="Install weave again, in a new virtual environment. "
            "The steps are in docs/guides/upgrades.md, under 'Upgrading the operating system'.",
            code=Code.IMAGE,
        )
    return path


def python_home() -> str:
    """Return the PYTHONHOME with which the interpreter finds its standard library."""
    if sys.base_prefix == sys.base_exec_prefix:
        return sys.base_prefix
    return f"{sys.base_prefix}:{sys.base_exec_prefix}"


def find_standard_library() -> Iterator[Path]:
    """Yield the files of the standard library, including extension modules."""
    roots = [sysconfig.get_path("stdlib")]
    roots += [entry for entry in sys.path if entry.endswith("lib-dynload")]
    for root in dict.fromkeys(roots):
        for directory, subdirectories, names in os.walk(root):
            subdirectories[:] = sorted(filter(_is_wanted_name, subdirectories))
            yield from (Path(directory, name) for name in sorted(filter(_is_wanted_name, names)))


def find_distributions() -> list[Distribution]:
    """Return the installed direct and indirect dependencies of weave.

    A requirement that is not installed does not apply to this Python or platform, or pip would have installed
    it. Raises HostError if weave has no package metadata.
    """
    distributions: dict[str, Distribution] = {}
    visited: set[Requirement] = set()
    pending = _own_requirements()
    while pending:
        name, extras = requirement = pending.pop()
        # Another package may require the same distribution with other extras.
        if requirement not in visited and name != _OWN_DISTRIBUTION:
            visited.add(requirement)
            try:
                distributions[name] = metadata.distribution(name)
            except metadata.PackageNotFoundError:
                continue
            pending += parse_requirements(read_facts(distributions[name]).requirements, extras)
    return [distributions[name] for name in sorted(distributions)]


@dataclass(frozen=True, slots=True)
class Facts:
    """The metadata of a distribution."""

    name: str
    version: str
    requirements: list[str]


def read_facts(distribution: Distribution) -> Facts:
    """Parse the metadata once. Each attribute of Distribution would parse all of it again."""
    text = distribution.read_text("METADATA") or distribution.read_text("PKG-INFO") or ""
    pairs = [line.partition(": ") for line in text.partition("\n\n")[0].splitlines()]
    values = {key: value for key, _, value in reversed(pairs)}
    requirements = [value for key, _, value in pairs if key == "Requires-Dist"]
    if not requirements and distribution.read_text("requires.txt"):  # an older format
        requirements = distribution.requires or []
    return Facts(values.get("Name", ""), values.get("Version", ""), requirements)


def find_record(distribution: Distribution, facts: Facts) -> Path | None:
    """Return the RECORD file, which pip writes last. Debian's packages have none."""
    root = Path(str(distribution.locate_file("")))
    normalized = re.sub(r"[-_.]+", "_", facts.name)
    for name in dict.fromkeys((normalized.lower(), normalized, facts.name)):
        record = root / f"{name}-{facts.version}.dist-info" / "RECORD"
        if record.is_file():
            return record
    return next((root / file for file in distribution.files or () if file.name == "RECORD"), None)


def find_files(distribution: Distribution) -> Iterator[Path]:
    """Yield the installed files of a distribution that a daemon may need."""
    root = Path(str(distribution.locate_file("")))
    listed = [file for file in distribution.files or () if ".." not in file.parts and not file.is_absolute()]
    if sum((root / file).exists() for file in listed) * 2 > len(listed):
        relative = [Path(file) for file in listed]
    else:  # Debian's packages list no files, or those of their source tree
        relative = [path.relative_to(root) for path in _find_by_module(distribution, root)]
    yield from (root / path for path in relative if _is_wanted_file(path) and (root / path).is_file())


def find_sources() -> list[Path]:
    """Return weave's own files, also for an editable install. Raises HostError if they are in a zip file."""
    if not _PACKAGE.is_dir():
        raise HostError(
            f"cannot build the image: {_PACKAGE} is not a directory",
            hint="Install weave with pip or pipx rather than as an archive.",
            code=Code.IMAGE,
        )
    paths = []
    for directory, subdirectories, names in os.walk(_PACKAGE):  # rglob takes four times as long
        subdirectories[:] = sorted(set(subdirectories) - {"__pycache__"})
        parent = Path(directory)
        paths += [parent / name for name in sorted(names)]
    return [path for path in paths if path.is_file()]


def has_changed_since(timestamp: float) -> bool:
    """Whether any of weave's own files was installed after this Unix time.

    Uses ctime, because dpkg preserves mtime. Times in the future are ignored: the clock was set back.
    """
    now = time.time()
    return any(timestamp < path.stat().st_ctime <= now for path in find_sources())


def python_path(distributions: list[Distribution]) -> list[Path]:
    """Return the directories for PYTHONPATH: weave's, then those of the distributions in `sys.path` order."""
    roots = {Path(str(distribution.locate_file(""))) for distribution in distributions}
    ordered = [Path(entry) for entry in sys.path if Path(entry) in roots]
    return list(dict.fromkeys([_PACKAGE.parent, *ordered, *sorted(roots)]))


def find_host_programs() -> list[Path]:
    """Return all variants of the host's iptables, and nft if installed. Raises HostError without iptables."""
    names = (*_IPTABLES, _NFT)
    # PATH is the last resort, because it differs between users, who should share one image.
    is_standard = any(shutil.which(name, path=SYSTEM_PATH) for name in _IPTABLES)
    search_path = SYSTEM_PATH if is_standard else os.pathsep.join((SYSTEM_PATH, *os.get_exec_path()))
    programs = [Path(path).absolute() for name in names if (path := shutil.which(name, path=search_path))]
    if not programs or programs[0].name == _NFT:
        raise HostError(
            "cannot build the image: iptables is not installed",
            hint="The router needs it for its firewall rules: apt-get install iptables",
            code=Code.IMAGE,
        )
    return programs


def parse_requirements(lines: list[str], extras: Set[str] = frozenset()) -> list[Requirement]:
    """Return the requirements of a distribution that is installed with these extras."""
    requirements = []
    for line in lines:
        requirement, _, marker = line.partition(";")
        match = re.match(r"\s*([A-Za-z0-9._-]+)\s*(?:\[(.*?)\])?", requirement)
        needed_by = set(map(_normalize, re.findall(r"""\bextra\s*==\s*["'](.*?)["']""", marker)))
        if match and (not needed_by or needed_by & extras):
            own_extras = frozenset(map(_normalize, re.findall(r"[^,\s]+", match[2] or "")))
            requirements.append(Requirement(_normalize(match[1]), own_extras))
    return requirements


def _normalize(name: str) -> str:
    return re.sub(r"[-_.]+", "-", name).lower()


def _own_requirements() -> list[Requirement]:
    try:
        return parse_requirements(metadata.requires(_OWN_DISTRIBUTION) or [])
    except metadata.PackageNotFoundError:
        raise HostError(
            f"cannot build the image: {_OWN_DISTRIBUTION} is not installed as a package",
            hint="Install it with pip or pipx: pip install .",
            code=Code.IMAGE,
        ) from None


def _find_by_module(distribution: Distribution, root: Path) -> Iterator[Path]:
    """For a distribution without a file list, yield the files of its top-level modules, or of its name."""
    modules = (distribution.read_text("top_level.txt") or distribution.name.replace("-", "_")).split()
    for module in modules:
        yield from sorted((root / module).rglob("*"))
        yield from sorted(
            (*root.glob(f"{module}.py"), *root.glob(f"{module}.*.so"), *root.glob(f"{module}.so"))
        )


def _is_wanted_name(name: str) -> bool:
    return name not in _EXCLUDED and not name.startswith(_EXCLUDED_PREFIXES)


def _is_wanted_file(path: Path) -> bool:
    """Whether a file of an installed package belongs in the image.

    `path` must be relative to site-packages, whose own path may contain any name.
    """
    unwanted = {"__pycache__", "tests", "test"}
    return not unwanted.intersection(path.parts) and path.suffix not in _EXCLUDED_SUFFIXES
