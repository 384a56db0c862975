"""Stores discovery's settings, and the hosts that the next run waits for. Labels are never stored."""

from __future__ import annotations

import json
import logging
from collections.abc import Collection, Mapping
from pathlib import Path

from weave_cli.base.errors import StoreError, UsageError
from weave_cli.base.peer_names import PeerName
from weave_cli.router_api.discovery_settings import (
    NetworkSettings,
    parse_settings,
    read_settings_file,
    write_settings_file,
)
from weave_cli.store.database import Store
from weave_cli.store.schema import DISCOVERY_KEY

log = logging.getLogger(__name__)

#: By network name: its settings, and the hosts that have containers on it.
State = Mapping[str, tuple[NetworkSettings, Collection[PeerName]]]


class Storage:
    """The settings file in `directory` is authoritative. The database has a copy, and the hosts.

    `directory` is None if the router was started by hand, or by a unit that does not give it one.
    """

    def __init__(self, store: Store, directory: Path | None) -> None:
        self._store = store
        self._directory = directory
        self.has_file = directory is not None
        self._saved = store.find_text(DISCOVERY_KEY) or "{}"

    def load(self) -> State:
        """Load what is readable. Errors are only logged, because containers need the router."""
        try:
            rows = json.loads(self._saved)
            networks = parse_settings(rows)
            hosts = {name: [*map(PeerName, row["hosts"])] for name, row in rows.items()}
        except (KeyError, TypeError, ValueError, UsageError) as error:
            log.error("cannot load the state of discovery: %s", error)
            networks = {}
            hosts = {}
        try:
            if self._directory and (configured := read_settings_file(self._directory)) is not None:
                networks = configured
            elif networks:
                self.save_settings(networks)
        except StoreError as error:
            log.error("%s; discovery keeps its last settings", error.message)
        return {name: (settings, hosts.get(name, ())) for name, settings in networks.items()}

    def save_settings(self, networks: Mapping[str, NetworkSettings]) -> None:
        """Write the file. Raises StoreError."""
        if self._directory:
            write_settings_file(self._directory, networks)

    def save_state(self, state: State) -> None:
        """Queue a write to the database if anything has changed."""
        rows = {name: {**entry.as_data(), "hosts": sorted(hosts)} for name, (entry, hosts) in state.items()}
        if (text := json.dumps(rows)) != self._saved:
            self._saved = text
            self._store.save_text(DISCOVERY_KEY, text)
