"""The label prefixes that a host with `--only-networks` lets other hosts choose.

They are stored like discovery's other settings: in a file, with a copy in the database. A host that has
neither, but has run before, comes from a release in which subscribers chose freely. It keeps the prefixes
that they ask for when it first meets the mesh, because no earlier router has stored those.
"""

from __future__ import annotations

import json
import logging
from collections.abc import Iterable
from pathlib import Path
from typing import Final

from weave_cli.base.errors import StoreError, UsageError
from weave_cli.base.json_values import Json, JsonError
from weave_cli.base.secret_files import read_secret_file, write_secret_file
from weave_cli.router_api.discovery import DEFAULT_PREFIXES, MAX_PREFIXES, has_prefix, parse_prefixes
from weave_cli.store.database import Store

log = logging.getLogger(__name__)

_FILE: Final = "shared-prefixes.json"
_DATABASE_KEY: Final = "shared_prefixes"
_FORMAT: Final = 1
#: Subscribers repeat their request every 5 s.
_ADOPTION_S: Final = 30.0


class Consent:
    """`directory` is None if the router has none for its settings. `now` is monotonic."""

    def __init__(self, store: Store, directory: Path | None) -> None:
        self._store = store
        self._path = directory / _FILE if directory else None
        self.prefixes: tuple[str, ...] = ()
        self.is_adopting = False
        self._adoption_ends_at: float | None = None

    def load(self, *, is_limited: bool) -> None:
        """Errors are only logged, because containers need the router."""
        stored = self._read()
        self.prefixes = DEFAULT_PREFIXES if stored is None else stored
        self.is_adopting = stored is None and is_limited and not self._store.is_new
        if not self.is_adopting:
            self._save_copy()

    def _read(self) -> tuple[str, ...] | None:
        has_failed = False
        for read in (self._read_file, self._read_copy):
            try:
                if document := read():
                    return _parse(document)
            except (JsonError, StoreError, UsageError, ValueError) as error:
                log.error("cannot load the label prefixes in %s: %s", _FILE, error)
                has_failed = True
        return DEFAULT_PREFIXES if has_failed else None

    def _read_file(self) -> object:
        return self._path and read_secret_file(self._path)

    def _read_copy(self) -> object:
        return json.loads(self._store.find_text(_DATABASE_KEY) or "{}")

    def replace(self, prefixes: Iterable[str]) -> None:
        """Store the user's choice before it takes effect. Raises UsageError and StoreError."""
        checked = parse_prefixes(list(prefixes))
        if self._path:
            write_secret_file(self._path, _format(checked))
        self.prefixes = checked
        self.is_adopting = False
        self._save_copy()

    def adopt(self, requested: Iterable[str], now: float) -> None:
        """Call this regularly while `is_adopting` and another host is in the mesh."""
        self._adoption_ends_at = self._adoption_ends_at or now + _ADOPTION_S
        if now < self._adoption_ends_at:
            for prefix in requested:
                if not has_prefix(prefix, self.prefixes) and len(self.prefixes) < MAX_PREFIXES:
                    log.info("discovery: label prefix %s is in use, and stays shared", prefix)
                    self.prefixes += (prefix,)
            return
        self.is_adopting = False
        self._save_copy()
        try:
            self.replace(self.prefixes)
        except StoreError as error:
            log.error("%s", error.message)

    def _save_copy(self) -> None:
        if (text := json.dumps(_format(self.prefixes))) != self._store.find_text(_DATABASE_KEY):
            self._store.save_text(_DATABASE_KEY, text)


def _format(prefixes: tuple[str, ...]) -> dict[str, object]:
    return {"format": _FORMAT, "prefixes": prefixes}


def _parse(document: object) -> tuple[str, ...]:
    row = Json(document)
    if row["format"].raw != _FORMAT:
        raise UsageError("unknown format")
    return parse_prefixes(row["prefixes"].texts())
