"""Decides which volumes, and which files in them, are weave's. Changes nothing.

A volume lacks our label if it was restored from a backup, or if the user has created it. Its content then
decides. A launch uses such a volume in either case, so it can hold the user's files next to ours.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path
from typing import Any, Final

from weave_cli.base.constants import LABEL, PLUGIN_STATE, WAIT_PROGRAM, WAIT_VOLUME
from weave_cli.base.host_files import on_host, real_host_path
from weave_cli.base.secret_files import MEMBERS_FILE, NETWORK_FILE, RESTORED_FILE
from weave_cli.deploy.config.host_config import list_config_files
from weave_cli.deploy.own_containers import inspect_volume, read_volume_path
from weave_cli.engine.connection.client import Docker
from weave_cli.engine.managed_spec import SWARM_JOURNAL

#: The state files of all releases, each with a pattern that occurs in it.
_SIGNATURES: Final = {
    "weave.db": b"CREATE TABLE ring_entry",
    "plugin.db": b"CREATE TABLE endpoints",
    SWARM_JOURNAL: b"CREATE TABLE endpoints",
    NETWORK_FILE: b'"password": "[0-9a-f]+", "options"',
    MEMBERS_FILE: b'"key": "[0-9a-f]{64}"',
    "container.json": b'"launch": "[0-9a-f]{64}"',
}
#: What a killed write of an earlier release has left. It can contain a secret.
_OLD_TEMPORARY_FILES: Final = ("network.new", "members.new", "container.new", "share.tmp")
_STATE_FILES: Final = (*_SIGNATURES, "share.json", RESTORED_FILE, *_OLD_TEMPORARY_FILES)
#: What else the daemons create there: directories, the control socket, and copies of the host's files.
_OTHER_ENTRIES: Final = re.compile(
    rf"{PLUGIN_STATE}|router(-.+)?\.sock|host(/\.?(hosts|resolv\.conf|weave-.+\.json)(\.new)?)?"
)
_MAX_SEARCHED_BYTES: Final = 16 << 20


def is_ours(client: Docker, name: str) -> bool:
    """Whether the volume exists, and may be removed with all its content."""
    volume = inspect_volume(client, name)
    if volume is None or _is_mounted_on_demand(volume):  # weave creates no such volume
        return False
    if LABEL in (volume.get("Labels") or {}):
        return True
    directory = on_host(real_host_path(volume["Mountpoint"]))
    entries = set(_list_entries(directory))
    if name == WAIT_VOLUME:
        return entries == {directory / WAIT_PROGRAM}
    if not entries:
        return bool(list_config_files())
    return has_signature(directory) and entries.issubset(list_our_entries(directory))


def is_foreign(client: Docker, name: str) -> bool:
    return inspect_volume(client, name) is not None and not is_ours(client, name)


def is_unreachable(client: Docker, name: str) -> bool:
    """Whether the volume's files can be reached only while a container uses it, as with NFS."""
    volume = inspect_volume(client, name)
    if volume is None or (volume.get("Options") or {}).get("type") == "tmpfs":  # it keeps no files
        return False
    return _is_mounted_on_demand(volume) and read_volume_path(volume) == volume["Mountpoint"]


def _is_mounted_on_demand(volume: Mapping[str, Any]) -> bool:
    return volume.get("Driver", "local") != "local" or "device" in (volume.get("Options") or {})


def list_our_entries(directory: Path) -> list[Path]:
    """Return all that the daemons create. Directories come last."""
    entries = _list_entries(directory)
    others = [path for path in entries if _OTHER_ENTRIES.fullmatch(str(path.relative_to(directory)))]
    return sorted([*others, *list_state_files(directory)], key=Path.is_dir)


def list_state_files(directory: Path) -> list[Path]:
    """Return the files that have the names of the daemons' state, with their logs and temporary copies."""
    entries = _list_entries(directory, subdirectories=(PLUGIN_STATE,))
    named = (path for path in entries if _has_name(path, *_STATE_FILES))
    # A compromised router could use a link to read a file of the host.
    return sorted(path for path in named if path.is_file() and not path.is_symlink())


def has_signature(directory: Path) -> bool:
    """Whether weave has stored state in the directory. One intact file proves that."""
    for path in list_state_files(directory):
        with suppress(FileNotFoundError), path.open("rb") as file:  # the daemons may be running
            content = file.read(_MAX_SEARCHED_BYTES)
            if any(re.search(_SIGNATURES[name], content) for name in _SIGNATURES if _has_name(path, name)):
                return True
    return False


def _has_name(path: Path, *names: str) -> bool:
    """Also matches names such as `weave.db-wal` and `.members.json.new`."""
    return any(re.fullmatch(rf"\.?{re.escape(name)}([-.].*)?", path.name) for name in names)


def _list_entries(directory: Path, subdirectories: tuple[str, ...] = (PLUGIN_STATE, "host")) -> list[Path]:
    children = [directory / name for name in subdirectories if not (directory / name).is_symlink()]
    return [path for parent in (directory, *children) for path in parent.glob("*")]
