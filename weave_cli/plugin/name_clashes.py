"""Remembers the names that a local and a shared network have had at the same time.

`docker compose down` removes a project's network, and the next `up` adopts any network of that name. A shared
network that took the name in between would let other hosts reach the project's containers.
"""

from __future__ import annotations

import json
import logging
from collections.abc import Collection, Set
from typing import Final

from weave_cli.base.errors import StoreError
from weave_cli.base.names import SHARED_LABEL
from weave_cli.engine.docker_network import DockerNetwork
from weave_cli.plugin.journal import Journal

log = logging.getLogger(__name__)

_KEY: Final = "network names"


class NameClashes:
    """A clash outlasts both networks, because a peer can define the shared one again at any time."""

    def __init__(self, journal: Journal) -> None:
        self._journal = journal
        self._saved = json.loads(journal.find_fact(_KEY) or '{"local": [], "clashes": []}')
        self._local: set[str] = set(self._saved["local"])
        self._clashes: set[str] = set(self._saved["clashes"])

    def __contains__(self, name: str) -> bool:
        return name in self._clashes

    def update(self, networks: Collection[DockerNetwork], defined: Set[str], requested: Set[str]) -> None:
        """Compare all of Docker's networks with the names that the mesh defines.

        requested: the shared networks that the operator has asked for since the last call.
        """
        shared = {net.name for net in networks if net.labels.get(SHARED_LABEL) == net.name}
        local = {net.name for net in networks if net.labels.get(SHARED_LABEL) != net.name}
        # A local network that has gone since the last call may have outlived the definition's arrival.
        self._clashes |= defined & self._local
        self._clashes -= requested | shared
        # A request does not count while the local network exists, or it would apply to its next removal.
        self._clashes |= defined & local
        self._local = local
        self._save()

    def _save(self) -> None:
        row = {"local": sorted(self._local), "clashes": sorted(self._clashes)}
        if row != self._saved:
            try:
                self._journal.save_fact(_KEY, json.dumps(row))
                self._saved = row
            except StoreError as error:
                log.error("%s", error)
