"""Stores the Compose services of all hosts, because a host may be down when this router next starts."""

from __future__ import annotations

import json
import logging
from collections.abc import Callable, Collection
from typing import Final, NamedTuple

from weave_cli.base.errors import UsageError
from weave_cli.base.json_values import Json
from weave_cli.base.names import PeerName, format_peer_name, parse_peer_name
from weave_cli.router.dns.records.table import RecordTable
from weave_cli.router.store.database import Store
from weave_cli.router_api.compose_services import ComposeService, format_services, parse_services

log = logging.getLogger(__name__)

_KEY: Final = "compose services"
MAX_ABSENCE_S: Final = 30 * 86400


class _Host(NamedTuple):
    services: frozenset[ComposeService]
    absent_since: int = 0
    """The Unix time of the first save at which it was not in the mesh; 0 if it is."""


class StoredServices:
    def __init__(
        self,
        store: Store,
        table: RecordTable,
        is_known: Callable[[PeerName], bool],
        unix_time: Callable[[], float],
    ) -> None:
        """Fill the table from the store, and save its later changes."""
        self._store = store
        self._table = table
        self._is_known = is_known
        self._unix_time = unix_time
        self._saved = _parse(store.find_text(_KEY) or "{}")
        for name, host in self._saved.items():
            if not host.absent_since or unix_time() - host.absent_since < MAX_ABSENCE_S:
                table.put_services(name, host.services)
        table.services.on_put.append(self.save)

    def save(self) -> None:
        hosts = {
            name: _Host(services, self._find_absence(name))
            for name, services in self._table.services.by_host.items()
        }
        if hosts != self._saved:
            self._saved = hosts
            rows = {
                format_peer_name(name): {
                    "services": format_services(host.services),
                    "absent_since": host.absent_since,
                }
                for name, host in hosts.items()
            }
            self._store.save_text(_KEY, json.dumps(rows))

    def drop_removed_hosts(self, list_owners: Callable[[], Collection[PeerName]]) -> None:
        """Drop the services of absent hosts that own no addresses, as after `weave reset` or `weave rmpeer`.

        list_owners: returns the owners of addresses; none while the ring is unknown.
        """
        absent = [name for name in self._table.services.by_host if not self._is_known(name)]
        if absent and (owners := list_owners()):
            for name in absent:
                if name not in owners:
                    log.info("dropping the Compose services of %s, which has left", format_peer_name(name))
                    self._table.put_services(name, frozenset())

    def _find_absence(self, name: PeerName) -> int:
        if self._is_known(name):
            return 0
        saved = self._saved.get(name)
        return saved.absent_since if saved and saved.absent_since else int(self._unix_time())


def _parse(text: str) -> dict[PeerName, _Host]:
    try:
        return {
            parse_peer_name(name): _Host(parse_services(row["services"].raw), row["absent_since"].integer())
            for name, row in Json.parse(text).table().items()
        }
    except (ValueError, UsageError) as error:
        log.warning("discarding the unreadable list of Compose services: %s", error)
        return {}
