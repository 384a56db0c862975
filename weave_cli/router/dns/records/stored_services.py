"""Stores the Compose services of all hosts, because a host may be down when this router next starts."""

from __future__ import annotations

import json
import logging
from collections.abc import Callable, Collection, Iterable, Mapping
from typing import Final, NamedTuple

from weave_cli.base.errors import UsageError
from weave_cli.base.json_values import Json
from weave_cli.base.peer_names import PeerName, format_peer_name, parse_peer_name
from weave_cli.host.system.identity import read_boot_id
from weave_cli.router.dns.records.services import NameUse, Removal
from weave_cli.router.dns.records.table import RecordTable
from weave_cli.router_api.compose_services import ComposeService, format_services, parse_services
from weave_cli.store.database import Store
from weave_cli.store.formats import read_earlier_uses, read_name_uses

log = logging.getLogger(__name__)

_KEY: Final = "compose services"
_REMOVED_KEY: Final = "removed compose services"
_PROJECTS_KEY: Final = "projects of compose service names"
_NETWORKS_KEY: Final = "networks of compose service names"
MAX_ABSENCE_S: Final = 30 * 86400


class _Host(NamedTuple):
    services: frozenset[ComposeService]
    absent_since: int = 0
    """The Unix time at which it was first missed in the mesh; 0 if it is."""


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
        self._absent_since = {
            name: host.absent_since for name, host in self._saved.items() if host.absent_since
        }
        for name, host in self._saved.items():
            if not self._has_expired(name):
                table.put_services(name, host.services)
        self._saved_removed = _parse_removed(store.find_text(_REMOVED_KEY) or "")
        table.services.put_removed(self._saved_removed)
        self._saved_uses = _load_uses(store)
        for service_name, uses in self._saved_uses.items():
            table.services.add_uses(service_name, uses)
        table.services.on_put.append(self.save)

    def save(self) -> None:
        self._update_absences()
        hosts = {
            name: _Host(services, self._absent_since.get(name, 0))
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
        if (removed := self._table.services.removed) != self._saved_removed:
            self._saved_removed = removed
            self._store.save_text(_REMOVED_KEY, _format_removed(removed))
        # A name's only project follows from its service.
        shared = {name: uses for name, uses in self._table.services.uses.items() if len(_group(uses)) > 1}
        if shared != self._saved_uses:
            self._saved_uses = shared
            networks = {name: _group(uses) for name, uses in shared.items()}
            projects = {name: list(by_project) for name, by_project in networks.items()}
            self._store.save_text(_PROJECTS_KEY, json.dumps(projects))
            self._store.save_text(_NETWORKS_KEY, json.dumps(networks))

    def drop_removed_hosts(self, list_owners: Callable[[], Collection[PeerName]]) -> None:
        """Drop the services of hosts that have been absent for too long, or are absent and own no addresses.

        A host owns none after `weave reset` or `weave rmpeer`.

        list_owners: returns the owners of addresses; none while the ring is unknown.
        """
        self._update_absences()
        owners = list_owners() if self._absent_since else ()
        for name in list(self._absent_since):
            if self._has_expired(name) or (owners and name not in owners):
                log.info("dropping the Compose services of %s, which has left", format_peer_name(name))
                self._table.put_services(name, frozenset())

    def _update_absences(self) -> None:
        self._absent_since = {
            name: self._absent_since.get(name) or int(self._unix_time())
            for name in self._table.services.by_host
            if not self._is_known(name)
        }

    def _has_expired(self, name: PeerName) -> bool:
        return name in self._absent_since and self._unix_time() - self._absent_since[name] >= MAX_ABSENCE_S


def _parse(text: str) -> dict[PeerName, _Host]:
    try:
        return {
            parse_peer_name(name): _Host(parse_services(row["services"].raw), row["absent_since"].integer())
            for name, row in Json.parse(text).table().items()
        }
    except (ValueError, UsageError) as error:
        log.warning("discarding the unreadable list of Compose services: %s", error)
        return {}


def _format_removed(removed: Mapping[ComposeService, Removal]) -> str:
    rows = [
        {
            "services": format_services([service]),
            "interfaces": sorted(interfaces),
            "earlier_projects": sorted(_group(earlier)),
            "earlier_networks": _group(sorted(earlier)),
        }
        for service, (interfaces, earlier) in removed.items()
    ]
    return json.dumps({"boot": read_boot_id(), "removed": rows})


def _parse_removed(text: str) -> Mapping[ComposeService, Removal]:
    """Return nothing after a reboot, when the names of the interfaces may belong to other containers."""
    try:
        if text and (saved := Json.parse(text))["boot"].raw == read_boot_id():
            return {
                service: Removal(
                    set(row["interfaces"].texts()), frozenset(map(NameUse._make, read_earlier_uses(row)))
                )
                for row in saved["removed"].elements()
                for service in parse_services(row["services"].raw)
            }
    except (ValueError, UsageError) as error:
        log.warning("discarding the unreadable list of removed Compose services: %s", error)
    return {}


def _group(uses: Iterable[NameUse]) -> dict[str, list[str]]:
    """Return the network IDs by project."""
    networks: dict[str, list[str]] = {}
    for use in uses:
        networks.setdefault(use.project, []).append(use.network_id)
    return networks


def _load_uses(store: Store) -> Mapping[str, tuple[NameUse, ...]]:
    try:
        projects = Json.parse(store.find_text(_PROJECTS_KEY) or "{}").table()
        networks = Json.parse(store.find_text(_NETWORKS_KEY) or "{}")
        return {
            name: tuple(map(NameUse._make, read_name_uses(projects[name], networks.get(name, {}))))
            for name in projects
        }
    except ValueError as error:
        log.warning("discarding the unreadable list of projects that share a service name: %s", error)
        return {}
