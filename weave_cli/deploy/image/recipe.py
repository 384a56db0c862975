"""Fingerprint the running installation, to detect whether an image was built from it.

The image contains the running Python, weave with its dependencies, and the host's iptables.
"""

from __future__ import annotations

import hashlib
import platform
from collections.abc import Iterable
from contextlib import suppress
from functools import cache
from pathlib import Path
from typing import Final

from weave_cli import __version__
from weave_cli.base.errors import HostError
from weave_cli.base.host_files import on_host, real_host_path
from weave_cli.deploy.image import installation
from weave_cli.deploy.image.fips import is_fips_mode

#: Image label that lists the shared system libraries in the image.
LIBRARIES_LABEL: Final = "works.weave.libraries"
_SEPARATOR: Final = "|"
#: Increment this when the way of building changes, so that existing images become stale.
RECIPE_VERSION: Final = 6
#: Holds the content digest inside the image, for commands that run in a helper container.
CONTENT_FILE: Final = "/weave/content"


def content_id() -> str:
    """Return a digest of everything that the image is built from, except system libraries.

    The first call takes tens of milliseconds. Finding the libraries would take a second, so the image lists
    them in a label instead. Raises HostError if no image can be built on this host.
    """
    packed = read_own_content()
    return _digest_installation() if packed is None else packed


@cache
def _digest_installation() -> str:
    interpreter = installation.find_interpreter()
    facts = [str(RECIPE_VERSION), __version__, platform.python_version(), _fingerprint(interpreter)]
    facts += [_describe(distribution) for distribution in installation.find_distributions()]
    facts += [_fingerprint(path) for path in installation.find_sources()]
    facts += [_fingerprint(path) for path in installation.find_host_programs()]
    facts += ["fips"] if is_fips_mode() else []
    return hashlib.sha256("\0".join(facts).encode()).hexdigest()


def find_content_id() -> str | None:
    """Return the image's content ID; None on a machine that cannot build the image."""
    try:
        return content_id()
    except HostError:
        return None


def describe_libraries(paths: Iterable[Path]) -> str:
    """Return the value of LIBRARIES_LABEL for these libraries."""
    return _SEPARATOR.join(_fingerprint(path) for path in sorted(paths))


def find_changed_libraries(described: str) -> list[str]:
    """Return the libraries in a LIBRARIES_LABEL value that have since been replaced or removed."""
    changed = []
    for line in filter(None, described.split(_SEPARATOR)):
        path = line.rsplit(" ", 2)[0]
        present = ""
        with suppress(FileNotFoundError):
            present = _fingerprint(Path(path), on_host(real_host_path(path)))
        if present != line:
            changed.append(path)
    return changed


def read_own_content() -> str | None:
    """Return the digest of the image that this process runs in; None on a host."""
    try:
        return Path(CONTENT_FILE).read_text().strip()
    except FileNotFoundError:
        return None


def _describe(distribution: installation.Distribution) -> str:
    """Return the name, version, and time and location of installation."""
    facts = installation.read_facts(distribution)
    path = installation.find_record(distribution, facts) or Path(str(distribution.locate_file("")))
    return f"{facts.name} {facts.version} {_fingerprint(path)}"


def _fingerprint(path: Path, location: Path | None = None) -> str:
    status = (location or path).stat()
    return f"{path} {status.st_size} {status.st_mtime_ns}"
