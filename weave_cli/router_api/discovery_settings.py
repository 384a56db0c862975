"""Discovery's part of the host's stored configuration, in /var/lib/weave-config/discovery/networks.json.

    {"format": 1, "networks": {"weave": {"id": "name:weave", "prefixes": ["traefik."], "realNames": true}}}

The router writes it, because the settings change through its API. It has a directory of its own, so that the
router cannot change the options with which the daemons run.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path
from typing import Any, Final, NamedTuple

from weave_cli.base.errors import StoreError, UsageError
from weave_cli.base.json_values import Json, JsonError
from weave_cli.base.secret_files import DamagedFileError, read_secret_file, write_secret_file
from weave_cli.router_api.container_records import MAX_TEXT_LENGTH
from weave_cli.router_api.discovery import parse_prefixes

_FILE: Final = "networks.json"
_FORMAT: Final = 1
_NAME: Final = re.compile(r"\w[\w.-]*")


class NetworkSettings(NamedTuple):
    network_id: str
    prefixes: tuple[str, ...]
    has_real_names: bool = False

    def as_data(self) -> dict[str, Any]:
        return {"id": self.network_id, "prefixes": self.prefixes, "realNames": self.has_real_names}


def parse_settings(rows: object) -> dict[str, NetworkSettings]:
    """Validate decoded JSON, which has the settings by network name. Raises UsageError."""
    try:
        table = Json(rows).table()
    except JsonError:
        raise UsageError("the networks are not a JSON object") from None
    return {name: _parse_network(name, row) for name, row in table.items()}


def _parse_network(name: str, row: Json) -> NetworkSettings:
    with suppress(JsonError):
        network_id = row["id"].text(max_length=MAX_TEXT_LENGTH)
        prefixes = [prefix.raw for prefix in row["prefixes"].elements()]
        has_real_names = row.get("realNames", False).boolean()
        if _NAME.fullmatch(name):
            return NetworkSettings(network_id, parse_prefixes(prefixes), has_real_names)
    raise UsageError(f"invalid settings for network {name!r:.80}")


def read_settings_file(directory: Path) -> dict[str, NetworkSettings] | None:
    """Return None if there is no file. Raises StoreError."""
    path = directory / _FILE
    if not (document := read_secret_file(path)):
        return None
    if document.get("format") != _FORMAT:
        raise StoreError(f"{path} has an unknown format")
    try:
        return parse_settings(document.get("networks"))
    except UsageError as error:
        raise DamagedFileError(path, error.message, "Run 'weave discovery enable' again.") from error


def write_settings_file(directory: Path, networks: Mapping[str, NetworkSettings]) -> None:
    """Replace the file. Raises StoreError."""
    rows = {name: settings.as_data() for name, settings in networks.items()}
    write_secret_file(directory / _FILE, {"format": _FORMAT, "networks": rows})


def keep_settings(directory: Path, networks: Mapping[str, NetworkSettings]) -> None:
    """Create the file from a database that is about to be deleted. 0.4.0 had the settings only there."""
    if networks and not (directory / _FILE).exists():
        write_settings_file(directory, networks)
