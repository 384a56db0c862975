"""What the image is called, and how to tell that an image is of this very installation. Knows no Docker.

The image is the running Python, the distributions that our metadata requires, and the host's iptables, each
file at its own place.
"""

from __future__ import annotations

import hashlib
import platform
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path
from typing import Final

from weave_cli import __version__
from weave_cli.deploy.image import installation

#: Label of an image: the shared libraries of the system that were copied into it.
LIBRARIES_LABEL: Final = "works.weave.libraries"
_SEPARATOR: Final = "|"
#: Raised when the image is made in another way, so that older ones are stale.
RECIPE_VERSION: Final = 5
#: In the image, holds what the label says: a command in a container of it is of the same installation.
CONTENT_FILE: Final = "/weave/content"


def content_id() -> str:
    """A digest that changes with all that the image is made from, but for libraries of the system.

    Takes some tens of milliseconds; to find those libraries takes a second, so the image lists them itself.
    Raises HostError when no image can be made here.
    """
    packed = read_own_content()
    if packed is not None:
        return packed
    interpreter = installation.find_interpreter()
    facts = [str(RECIPE_VERSION), __version__, platform.python_version(), _fingerprint(interpreter)]
    facts += [_describe(one) for one in installation.find_distributions()]
    facts += [_fingerprint(path) for path in installation.find_sources()]
    facts += [_fingerprint(path) for path in installation.find_host_programs()]
    return hashlib.sha256("\0".join(facts).encode()).hexdigest()


def describe_libraries(paths: Iterable[Path]) -> str:
    """The value of LIBRARIES_LABEL for an image with these."""
    return _SEPARATOR.join(_fingerprint(path) for path in sorted(paths))


def find_changed_libraries(described: str) -> list[str]:
    """Those of `describe_libraries` that the system has replaced or removed since."""
    changed = []
    for line in filter(None, described.split(_SEPARATOR)):
        path = line.rsplit(" ", 2)[0]
        present = ""
        with suppress(FileNotFoundError):
            present = _fingerprint(Path(path))
        if present != line:
            changed.append(path)
    return changed


def read_own_content() -> str | None:
    """The digest of the image that we run in; None when we run on a host."""
    try:
        return Path(CONTENT_FILE).read_text().strip()
    except FileNotFoundError:
        return None


def _describe(distribution: installation.Distribution) -> str:
    """Name and version, and when and where it was installed."""
    facts = installation.read_facts(distribution)
    path = installation.find_record(distribution, facts) or Path(str(distribution.locate_file("")))
    return f"{facts.name} {facts.version} {_fingerprint(path)}"


def _fingerprint(path: Path) -> str:
    status = path.stat()
    return f"{path} {status.st_size} {status.st_mtime_ns}"
