"""Remembers the containers' settings while the plugin is stopped, as evidence that they have not changed.

Docker keeps only its last events, which the health checks of a busy host replace within a minute.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Collection
from typing import Final

from weave_cli.base.errors import DockerError, StoreError, describe_error
from weave_cli.engine.api_types import ContainerRow
from weave_cli.engine.async_client import AsyncDockerClient
from weave_cli.engine.attachments import list_networks_using
from weave_cli.engine.connection.client import Docker
from weave_cli.engine.container_values import read_networks
from weave_cli.engine.inspections import SHORT_WAIT_S
from weave_cli.engine.lookup import inspect_rows, list_container_rows
from weave_cli.engine.restarts.failed_starts import take_fingerprint
from weave_cli.plugin.journal import Journal

log = logging.getLogger(__name__)

_JOURNAL_KEY: Final = "container fingerprints"
#: The journal is written after this many containers.
_BATCH_SIZE: Final = 20


def read_fingerprints(journal: Journal) -> frozenset[str]:
    return frozenset((journal.find_fact(_JOURNAL_KEY) or "").split())


async def save_fingerprints(docker: AsyncDockerClient, journal: Journal, drivers: Collection[str]) -> None:
    """Start when the plugin is asked to stop. It saves as it goes, so it can be cancelled at any time."""
    if docker.away_s() > 0:
        return
    fingerprints: list[str] = []
    busy: list[ContainerRow] = []
    try:
        rows = await docker.call(_list_relevant, drivers)
        # Docker locks a container while it stops, which is often at the same time as the plugin.
        while batch := busy + rows[:_BATCH_SIZE]:
            del rows[:_BATCH_SIZE]
            details, busy = await docker.call(inspect_rows, batch, limit_s=SHORT_WAIT_S)
            if details:
                fingerprints += map(take_fingerprint, details)
                journal.save_fact(_JOURNAL_KEY, " ".join(fingerprints))
            else:
                await asyncio.sleep(SHORT_WAIT_S)
    except (DockerError, StoreError) as error:
        log.info("could not record the settings of all containers: %s", describe_error(error))


def _list_relevant(client: Docker, drivers: Collection[str]) -> list[ContainerRow]:
    """List the containers on our networks or in another's namespace, and running ones first."""
    ours = {network.id for network in list_networks_using(client, drivers)}
    rows: list[ContainerRow] = []
    for row in sorted(list_container_rows(client, all=True), key=lambda row: row.get("State") != "running"):
        joined = {entry.get("NetworkID") for entry in read_networks(row).values()}
        if not joined or joined & ours:
            rows.append(row)
    return rows
