"""Remembers the names that a local and a shared network have had at the same time.

`docker compose down` removes a project's network, and the next `up` adopts any network of that name. A shared
network that took the name in between would let other hosts reach the project's containers.

It does not matter which network is older, because another host chooses the time in a shared definition.
"""

from __future__ import annotations

import json
import logging
from collections.abc import Collection, Set
from typing import Final

from weave_cli.base.constants import PROJECT_LABEL, SHARED_LABEL
from weave_cli.base.errors import StoreError
from weave_cli.engine.docker_network import DockerNetwork
from weave_cli.plugin.journal import Journal
from weave_cli.plugin.journal_formats import complete_network_names

log = logging.getLogger(__name__)

_KEY: Final = "network names"


class NameClashes:
    """A clash outlasts both networks, because a peer can define the shared one again at any time."""

    def __init__(self, journal: Journal) -> None:
        self._journal = journal
        self._saved = json.loads(journal.find_fact(_KEY) or '{"local": [], "clashes": []}')
        saved = complete_network_names(self._saved)
        self._local: set[str] = set(saved["local"])
        self._clashes: set[str] = set(saved["clashes"])
        #: The local networks that belong to no Compose project.
        self._standalone: set[str] = set(saved["standalone"])
        self._router_instance: str = saved["router"]

    def __contains__(self, name: str) -> bool:
        return name in self._clashes

    def update(
        self,
        networks: Collection[DockerNetwork],
        defined: Set[str],
        requested: Set[str],
        router_instance: str,
        *,
        with_containers: Set[str],
    ) -> None:
        """Compare all of Docker's networks with the names that the mesh defines.

        requested: the shared networks that the operator has asked for since the last call.
        router_instance: identifies the router process that has listed the names.
        with_containers: the names that containers still list among their networks, even after a removal.
        """
        shared = {net.name for net in networks if net.labels.get(SHARED_LABEL) == net.name}
        local = {net.name for net in networks if net.labels.get(SHARED_LABEL) != net.name}
        self._clashes |= defined & self._list_possible_clashes(router_instance, with_containers)
        self._clashes -= requested | shared
        # A request does not count while the local network exists, or it would apply to its next removal.
        self._clashes |= defined & local
        self._local = local
        self._standalone = local - {net.name for net in networks if PROJECT_LABEL in net.labels}
        self._router_instance = router_instance
        self._save()

    def _list_possible_clashes(self, router_instance: str, with_containers: Set[str]) -> set[str]:
        """The local networks of the last call that count as if they had outlived a definition's arrival.

        No definition arrives while the router is stopped, so a network that was removed then has not clashed.
        A project's network counts even so, because its next `up` would adopt the shared one. So does one
        with stopped containers, which would be connected to the shared one.
        """
        if router_instance == self._router_instance:
            return self._local
        return self._local - (self._standalone - with_containers)

    def _save(self) -> None:
        row = {
            "local": sorted(self._local),
            "clashes": sorted(self._clashes),
            "standalone": sorted(self._standalone),
            "router": self._router_instance,
        }
        if row != self._saved:
            try:
                self._journal.save_fact(_KEY, json.dumps(row))
                self._saved = row
            except StoreError as error:
                log.error("%s", error)
