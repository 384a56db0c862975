"""Reads the events that Docker has kept since its start, which include those that no daemon of ours saw."""

from __future__ import annotations

import math
import time
from collections.abc import Sequence
from typing import Any, Final, NamedTuple, cast

import urllib3
from docker.errors import StreamParseError

from weave_cli.base.errors import DockerError
from weave_cli.engine.connection.client import Docker, docker_errors

#: `eventsLimit` in Docker's daemon/events/events.go. It counts events of all types.
MAX_EVENTS: Final = 256


class PastEvent(NamedTuple):
    at: float
    """Unix time."""
    action: str
    container_id: str
    """Empty if the event concerns no container."""
    network: str = ""
    """The network's name, in a `connect` or `disconnect` event."""


def read_event_log(client: Docker) -> list[PastEvent]:
    """Return Docker's latest events, oldest first. Raises DockerError."""
    now = cast("Any", f"{time.time():.6f}")  # the SDK's types allow only whole seconds
    try:
        with docker_errors("read Docker's past events"):
            messages = list(client.api.events(since=1, until=now, decode=True))
    except (StreamParseError, urllib3.exceptions.HTTPError) as error:
        raise DockerError(f"cannot read Docker's past events: {error}") from error
    events = []
    for message in messages:
        actor = message.get("Actor") or {}
        attributes = actor.get("Attributes") or {}
        container_id = network = ""
        if message.get("Type") == "container":
            container_id = actor.get("ID") or ""
        elif message.get("Type") == "network":
            container_id, network = attributes.get("container") or "", attributes.get("name") or ""
        at = (message.get("timeNano") or 0) / 1e9
        events.append(PastEvent(at, message.get("Action") or "", container_id, network))
    return events


def find_first_complete(events: Sequence[PastEvent]) -> float:
    """Return the time from which Docker has dropped no event."""
    return events[0].at if len(events) >= MAX_EVENTS else -math.inf
