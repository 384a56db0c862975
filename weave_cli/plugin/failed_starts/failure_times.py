"""Decides whether a container's start failed so recently that its user still wants it to run.

Docker's API has no time or event for a failed start. Docker saves the container's state with the error, so
the time of that file shows it, unless something else saved it later: Docker's own start, or a change to the
container. Docker's past events rule both out, or its start time and a fingerprint (see fingerprints.py).
Without such evidence the container stays down.

Docker keeps only its last 256 events, so the evidence may be gone after a crash of the plugin. A `docker
update` that changes no value leaves only an event, and is missed once that is gone. A `docker stop` is always
missed, because Docker does not record it for a container that is down.
"""

from __future__ import annotations

import math
import time
from collections.abc import Collection, Iterable, Sequence
from contextlib import suppress
from datetime import datetime
from pathlib import Path
from typing import Final

from weave_cli.base.constants import HOST_PROC_MOUNT
from weave_cli.base.host_files import HOST_FILES
from weave_cli.base.settings import is_older
from weave_cli.engine.connection.client import Docker
from weave_cli.engine.event_log import PastEvent, find_first_complete, read_event_log
from weave_cli.engine.restarts.failed_starts import FailedContainer
from weave_cli.engine.restarts.saved_state import STATE_FILE, find_containers_directory
from weave_cli.plugin.shutdown import read_docker_ages

_RECENT_S: Final = 5 * 60
#: Failures that are further apart do not belong to one command or script.
_SERIES_GAP_S: Final = 2 * 60
#: Within this time of its own start, Docker saves the state of all containers.
_DOCKER_START_S: Final = 30
#: From this API version (Docker 28), disconnecting a stopped container saves its state without an event. But
#: each start writes the file `hostname` before it connects the container, which shows when it began.
_WRITES_HOSTNAME_SINCE: Final = "1.48"


def select_wanted(
    client: Docker, containers: Collection[FailedContainer], fingerprints: Collection[str]
) -> set[FailedContainer]:
    """Return the containers that have a restart policy, or have just failed and not been changed since.

    One that has never run must have just been created.
    """
    now = time.time()
    containers = [failed for failed in containers if not _is_abandoned(failed, now)]
    wanted = {failed for failed in containers if failed.has_restart_policy}
    if len(wanted) == len(containers):
        return wanted
    processes = HOST_PROC_MOUNT if HOST_FILES.is_dir() else "/proc"
    directory = find_containers_directory(client)
    # The oldest one, because another dockerd may run in a container.
    docker_started_at = now - max(read_docker_ages(processes), default=0.0)
    saved = {failed: _read_save_time(directory / failed.id / STATE_FILE) for failed in containers}
    events = read_event_log(client)  # after the files, so that it has the event of each change that they show
    times = {
        failed: find_failure_time(failed, saved[failed], events, docker_started_at, fingerprints)
        for failed in saved
    }
    if not is_older(client.api_version, _WRITES_HOSTNAME_SINCE) and directory.is_dir():
        began = {
            failed: min(failed_at, _read_save_time(directory / failed.id / "hostname"))
            for failed, failed_at in times.items()
            if failed.networks  # otherwise it uses another container's file
        }
    else:
        began = {}
    # Concurrent starts fail one after the other, so a series includes both ends of each.
    since = find_first_recent((*times.values(), *began.values()), now)
    return wanted | {failed for failed in containers if began.get(failed, times[failed]) >= since}


def _is_abandoned(failed: FailedContainer, now: float) -> bool:
    """Whether it is left over from a `docker run` that failed some time ago."""
    with suppress(ValueError):
        return now - datetime.fromisoformat(failed.created_at).timestamp() > _RECENT_S
    return bool(failed.created_at)


def _read_save_time(path: Path) -> float:
    try:
        return path.stat().st_mtime
    except OSError:
        return -math.inf


def find_failure_time(
    failed: FailedContainer,
    saved_at: float,
    events: Sequence[PastEvent],
    docker_started_at: float,
    fingerprints: Collection[str] = (),
) -> float:
    """Return the Unix time of the failed start, or a lower bound. It is -inf in doubt, and after a change.

    saved_at: when Docker last saved the container's state; -inf if that is unknown.
    fingerprints: those of the containers when the plugin last stopped.
    """
    # Docker saves all states before it starts any container.
    starts = (event.at for event in events if event.action == "start")
    docker_ready_at = min((docker_started_at + _DOCKER_START_S, *starts))
    failed_at = -math.inf
    shows_changes = failed.fingerprint in fingerprints or saved_at > find_first_complete(events)
    if saved_at > docker_ready_at and shows_changes:
        failed_at = saved_at
    elif events:
        with suppress(ValueError):
            stopped_at = datetime.fromisoformat(failed.stopped_at).timestamp()
            is_clock_wrong = -math.inf < saved_at < stopped_at
            if stopped_at >= events[0].at and not is_clock_wrong:
                failed_at = stopped_at
    # Docker reports a change after saving it, so an earlier one was followed by another start.
    is_changed = any(event.at >= failed_at and _is_change(event, failed) for event in events)
    return -math.inf if is_changed or failed.is_newly_connected else failed_at


def _is_change(event: PastEvent, failed: FailedContainer) -> bool:
    if event.container_id != failed.id:
        return False
    if event.action == "disconnect":  # also reported at each stop, and after some failed starts
        return event.network not in failed.networks
    return event.action in ("update", "rename")


def find_first_recent(times: Iterable[float], now: float) -> float:
    """Return the time of the first failure in the series that has lasted until a few minutes ago.

    Each start without the plugin takes Docker 15 s or more, so one command can fail for a long time.
    """
    first = math.inf
    for failed_at in sorted(times, reverse=True):
        if now - failed_at <= _RECENT_S or first - failed_at <= _SERIES_GAP_S:
            first = failed_at
    return first
