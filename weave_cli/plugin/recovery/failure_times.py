"""Decides whether a container's start failed so recently that its user still wants it to run.

Docker's API has no time or event for a failed start. But Docker saves the container's state with the error,
so the time of that file shows it. Where the file says nothing, the end of the container's last run is a lower
bound.
"""

from __future__ import annotations

import math
import time
from collections.abc import Collection, Iterable
from contextlib import suppress
from datetime import datetime
from pathlib import Path
from typing import Final

from weave_cli.base.host_files import HOST_FILES
from weave_cli.base.names import HOST_PROC_MOUNT
from weave_cli.engine.client import Docker
from weave_cli.engine.recovery import FailedContainer
from weave_cli.plugin.shutdown import read_docker_ages

_RECENT_S: Final = 5 * 60
#: Within this time of its own start, Docker saves the state of all containers.
_DOCKER_START_S: Final = 30


def select_wanted(client: Docker, containers: Collection[FailedContainer]) -> set[FailedContainer]:
    """Return the containers that have a restart policy, or whose start has failed recently."""
    wanted = {failed for failed in containers if failed.has_restart_policy}
    if len(wanted) == len(containers):
        return wanted
    now = time.time()
    root, processes = (HOST_FILES, HOST_PROC_MOUNT) if HOST_FILES.is_dir() else ("", "/proc")
    directory = Path(f"{root}{client.facts.root_directory}/containers")
    # The oldest one, because another dockerd may run in a container.
    docker_started_at = now - max(read_docker_ages(processes), default=0.0)
    times = {failed: find_failure_time(failed, directory, docker_started_at) for failed in containers}
    since = find_first_recent(times.values(), now)
    return wanted | {failed for failed in containers if times[failed] >= since}


def find_failure_time(failed: FailedContainer, directory: Path, docker_started_at: float) -> float:
    """Return the Unix time of the failed start, or an earlier one if that is unknown."""
    saved_at = math.inf
    with suppress(OSError):
        saved_at = (directory / failed.id / "config.v2.json").stat().st_mtime
        if saved_at > docker_started_at + _DOCKER_START_S:
            return saved_at
    with suppress(ValueError):
        return min(saved_at, datetime.fromisoformat(failed.stopped_at).timestamp())
    return -math.inf


def find_first_recent(times: Iterable[float], now: float) -> float:
    """Return the time of the first failure in the series that has lasted until a few minutes ago.

    Each start without the plugin takes Docker 15 s or more, so one command can fail for a long time.
    """
    first = now
    for failed_at in sorted(times, reverse=True):
        if first - failed_at <= _RECENT_S:
            first = min(first, failed_at)
    return first
