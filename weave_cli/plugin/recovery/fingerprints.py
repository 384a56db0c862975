"""Remembers the containers' settings while the plugin is stopped, as evidence that they have not changed.

Docker keeps only its last events, which the health checks of a busy host replace within a minute.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Collection
from typing import Final

from weave_cli.base.clock import read_steady
from weave_cli.base.errors import DockerError, StoreError, describe_error
from weave_cli.engine.async_client import AsyncDockerClient
from weave_cli.engine.attachments import list_networks_using
from weave_cli.engine.client import Docker
from weave_cli.engine.facts import read_networks
from weave_cli.engine.inspections import SHORT_WAIT_S
from weave_cli.engine.lookup import inspect_rows, list_container_rows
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
            fingerprints = await docker.call(_take_all, drivers, read_steady() + _LIMIT_S)
        journal.save_fact(_JOURNAL_KEY, " ".join(fingerprints))
    except (DockerError, StoreError, TimeoutError) as error:
        log.info("could not record the settings of the containers: %s", describe_error(error))


def _take_all(client: Docker, drivers: Collection[str], deadline: float) -> list[str]:
    """Cover the containers on our networks or in another's namespace, and running ones first."""
    ours = {network.id for network in list_networks_using(client, drivers)}
    rows = []
    for row in sorted(list_container_rows(client, all=True), key=lambda row: row.get("State") != "running"):
        joined = {entry.get("NetworkID") for entry in read_networks(row).values()}
        if not joined or joined & ours:
            rows.append(row)
    fingerprints: list[str] = []
    while rows and read_steady() <= deadline:
        inspected = inspect_rows(client, rows[:_BATCH_SIZE], limit_s=SHORT_WAIT_S)
        fingerprints += map(take_fingerprint, inspected.details)
        del rows[:_BATCH_SIZE]
    return fingerprints
