"""Docker's events as values. The stream blocks, so read it in a thread."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from contextlib import suppress
from signal import SIGKILL
from typing import Any, Final, NamedTuple

import urllib3
from docker.errors import StreamParseError

from weave_cli.base.errors import DockerError
from weave_cli.engine.connection.client import Docker, docker_errors

#: Container events after which its health may differ.
HEALTH_ACTIONS: Final = ("health_status", "pause", "unpause", "kill")

#: Without a filter Docker also reports every command executed in a container, including each health check.
_ACTIONS: Final = ("create", "start", "die", "rename", "destroy", "connect", "disconnect", "prune")


class ContainerEvent(NamedTuple):
    """A container event. `action` is create, start, die, rename, destroy, or one of HEALTH_ACTIONS."""

    action: str
    container_id: str
    exit_status: int | None = None
    """The container's exit status, in a `die` event."""
    signal: int = 0
    """The number of the signal that Docker sent, in a `kill` event."""
    is_replica: bool = False
    """The container belongs to a Compose service, and is not from `docker compose run`."""


class NetworkEvent(NamedTuple):
    """A network event. `action` is connect, disconnect, destroy or prune.

    Starting and stopping a container also cause connect and disconnect. A prune event does not name the
    networks: Docker removed all that had no running containers.
    """

    action: str
    network_id: str
    driver: str
    container_id: str


Event = ContainerEvent | NetworkEvent


class EventStream:
    """Yields events from the time it is created until either side closes it."""

    def __init__(self, client: Docker) -> None:
        """Subscribe, and return once the subscription is active. Raises DockerError."""
        filters = {"type": ["container", "network"], "event": [*_ACTIONS, *HEALTH_ACTIONS]}
        with docker_errors("subscribe to Docker's events"):
            self._messages = client.api.events(filters=filters, decode=True)

    def __iter__(self) -> Iterator[Event]:
        """Yield each event as it arrives. Raises DockerError if the stream is not JSON."""
        try:
            for message in self._messages:
                if (event := read_event(message)) is not None:
                    yield event
        except (StreamParseError, urllib3.exceptions.HTTPError) as error:
            raise DockerError(f"cannot read Docker's events: {error}") from error

    def close(self) -> None:
        """End the iteration. May be called from another thread."""
        with suppress(OSError, AttributeError):  # the SDK raises either if the stream ends at the same time
            self._messages.close()


def read_event(message: Mapping[str, Any]) -> Event | None:
    """Parse an event; None if it concerns neither a container nor a network.

    SIGKILL is also left out, because `die` follows at once. So is `docker container prune`, which reports
    each removal, and must not be mistaken for a prune of networks.
    """
    actor = message.get("Actor") or {}
    attributes = actor.get("Attributes") or {}
    action = (message.get("Action") or "").partition(":")[0]  # as in "health_status: healthy"
    if message.get("Type") == "container":
        status = attributes.get("exitCode") or ""
        signal = int(text) if (text := attributes.get("signal") or "").isdecimal() else 0
        if action == "prune" or (action == "kill" and signal == SIGKILL):
            return None
        return ContainerEvent(
            action=action,
            container_id=actor.get("ID") or "",
            exit_status=int(status) if status.isdecimal() else None,
            signal=signal,
            is_replica=attributes.get("com.docker.compose.oneoff") == "False",
        )
    if message.get("Type") == "network":
        return NetworkEvent(
            action=action,
            network_id=actor.get("ID") or "",
            driver=attributes.get("type") or "",
            container_id=attributes.get("container") or "",
        )
    return None
