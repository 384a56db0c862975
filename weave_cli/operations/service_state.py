"""Copies the state of router and plugin between Docker's volume and the directory of the services.

Both must be stopped. The managed plugin of a swarm keeps running, so its files stay in the volume.
"""

from __future__ import annotations

import os
import shutil
from collections.abc import Iterator
from pathlib import Path
from typing import Final

from weave_cli.containers.managed_spec import SWARM_JOURNAL
from weave_cli.names import PLUGIN_STATE
from weave_cli.operations.service_units import SERVICE_PASSWORD

#: Files of the services that containers do not use.
_ONLY_HERE: Final = (Path(SERVICE_PASSWORD).name, "restart.sentinel")


def copy_state(source: Path, target: Path) -> None:
    """Copy the databases and sync them to disk, because the caller deletes the source."""
    target.mkdir(mode=0o700, parents=True, exist_ok=True)
    (target / PLUGIN_STATE).mkdir(exist_ok=True)
    for path in _list_state(source):
        copy = target / path.relative_to(source)
        copy.unlink(missing_ok=True)
        shutil.copy2(path, copy)
        _sync(copy)
    _sync(target / PLUGIN_STATE)
    _sync(target)


def clear_state(directory: Path) -> None:
    """Remove what `copy_state` copies."""
    for path in _list_state(directory):
        path.unlink()


def _sync(path: Path) -> None:
    descriptor = os.open(path, os.O_RDONLY)
    try:
        os.fsync(descriptor)
    finally:
        os.close(descriptor)


def _list_state(directory: Path) -> Iterator[Path]:
    for path in sorted((*directory.iterdir(), *directory.glob(f"{PLUGIN_STATE}/*"))):
        if path.is_symlink():  # the router could have made it, to get a file of the host
            continue
        # The journal's log and index have names that begin with the journal's.
        if path.is_file() and path.name not in _ONLY_HERE and not path.name.startswith(SWARM_JOURNAL):
            yield path
