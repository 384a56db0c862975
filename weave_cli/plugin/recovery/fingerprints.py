"""Remembers the containers' settings while the plugin is stopped, as evidence that they have not changed.

Docker keeps only its last events, which the health checks of a busy host replace within a minute.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Collection, Iterable
from typing import Final

from weave_cli.base.clock import read_steady
from weave_cli.base.errors import DockerError, StoreError, describe_error
from weave_cli.engine.async_client import AsyncDockerClient
from weave_cli.engine.attachments import list_networks_using
from weave_cli.engine.client import Docker
from weave_cli.engine.facts import Facts, read_networks
from weave_cli.engine.inspections import SHORT_WAIT_S
from weave_cli.engine.lookup import Inspected, inspect_rows, list_container_rows
from weave_cli.engine.recovery import take_fingerprint
from weave_cli.plugin.journal import Journal

log = logging.getLogger(__name__)

_JOURNAL_KEY: Final = "container fingerprints"
_LIMIT_S: Final = 2.0
#: The time limit is checked after this many containers.
_BATCH_SIZE: Final = 20


def read_fingerprints(journal: Journal) -> frozenset[str]:
    return frozenset((journal.find_fact(_JOURNAL_KEY) or "").split())


async def save_fingerprints(docker: AsyncDockerClient, journal: Journal, drivers: Collection[str]) -> None:
    """Call when the plugin is asked to stop."""
    if docker.away_s() > 0:
        return
    try:
        async with asyncio.timeout(2 * _LIMIT_S):
            details, busy = await docker.call(_inspect_all, drivers, read_steady() + _LIMIT_S)
            _save(journal, details)
            # Docker locks a container while it stops, which is often at the same time as the plugin.
            while busy:
                await asyncio.sleep(SHORT_WAIT_S)
                unlocked, busy = await docker.call(inspect_rows, busy, limit_s=SHORT_WAIT_S)
                if unlocked:
                    details += unlocked
                    _save(journal, details)
    except (DockerError, StoreError, TimeoutError) as error:
        log.info("could not record the settings of all containers: %s", describe_error(error))


def _save(journal: Journal, containers: Iterable[Facts]) -> None:
    journal.save_fact(_JOURNAL_KEY, " ".join(map(take_fingerprint, containers)))


def _inspect_all(client: Docker, drivers: Collection[str], deadline: float) -> Inspected:
    """Cover the containers on our networks or in another's namespace, and running ones first."""
    ours = {network.id for network in list_networks_using(client, drivers)}
    rows = []
    for row in sorted(list_container_rows(client, all=True), key=lambda row: row.get("State") != "running"):
        joined = {entry.get("NetworkID") for entry in read_networks(row).values()}
        if not joined or joined & ours:
            rows.append(row)
    inspected = Inspected([], [])
    while rows and read_steady() <= deadline:
        batch = inspect_rows(client, rows[:_BATCH_SIZE], limit_s=SHORT_WAIT_S)
        inspected.details.extend(batch.details)
        inspected.busy.extend(batch.busy)
        del rows[:_BATCH_SIZE]
    return inspected
