"""Docker's events as values. The stream blocks, so read it in a thread."""

from __future__ import annotations

import http.client
import json
import socket
from collections.abc import Iterator, Mapping
from contextlib import suppress
from typing import Any, Final, NamedTuple
from urllib.parse import urlencode

from weave_cli.base.settings import Settings
from weave_cli.engine.client import connection_error
from weave_cli.engine.engine_http import open_connection, send

#: Container events after which its health may differ.
HEALTH_ACTIONS: Final = ("health_status", "pause", "unpause")

#: Without a filter Docker also reports every command executed in a container, including each health check.
_ACTIONS: Final = ("create", "start", "die", "rename", "destroy", "connect", "disconnect", "prune")


class ContainerEvent(NamedTuple):
    """A container event. `action` is create, start, die, rename, destroy, or one of HEALTH_ACTIONS."""

    action: str
    container_id: str
    exit_status: int | None = None
    """For `die`."""
    old_name: str = ""
    """For `rename`."""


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

    def __init__(self, settings: Settings) -> None:
        """Returns once the subscription is active. Raises DockerError."""
        filters = {"type": ["container", "network"], "event": [*_ACTIONS, *HEALTH_ACTIONS]}
        connection = open_connection(settings)
        self._socket = connection.sock
        try:
            send(connection, settings, "GET", f"/events?{urlencode({'filters': json.dumps(filters)})}")
            self._response = connection.getresponse()
            if self._response.status != http.HTTPStatus.OK:
                raise ValueError(self._response.read().decode(errors="replace") or self._response.reason)
        except (OSError, http.client.HTTPException, ValueError) as error:
            connection.close()
            raise connection_error("subscribe to Docker's events", error) from error

    def __iter__(self) -> Iterator[Event]:
        """Raises DockerError for a message that is not JSON."""
        with self._socket, self._response, suppress(OSError, http.client.HTTPException):
            for line in self._response:
                try:
                    event = read_event(json.loads(line))
                except ValueError as error:
                    raise connection_error("read Docker's events", error) from error
                if event is not None:
                    yield event

    def close(self) -> None:
        """End the iteration. May be called from another thread."""
        with suppress(OSError):
            self._socket.shutdown(socket.SHUT_RDWR)


def read_event(message: Mapping[str, Any]) -> Event | None:
    """None for messages that concern neither a container nor a network."""
    actor = message.get("Actor") or {}
    attributes = actor.get("Attributes") or {}
    action = (message.get("Action") or "").partition(":")[0]  # as in "health_status: healthy"
    if message.get("Type") == "container":
        status = attributes.get("exitCode") or ""
        return ContainerEvent(
            action=action,
            container_id=actor.get("ID") or "",
            exit_status=int(status) if status.isdecimal() else None,
            old_name=(attributes.get("oldName") or "").removeprefix("/"),
        )
    if message.get("Type") == "network":
        return NetworkEvent(
            action=action,
            network_id=actor.get("ID") or "",
            driver=attributes.get("type") or "",
            container_id=attributes.get("container") or "",
        )
    return None
