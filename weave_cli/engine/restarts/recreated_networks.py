"""Moves the stopped containers of a removed network to the new one of that name, and starts the due ones."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from enum import Enum, auto

from weave_cli.base.errors import DockerError
from weave_cli.base.escaping import quote_word
from weave_cli.engine.connection.client import Docker
from weave_cli.engine.restarts.dependencies import sort_dependencies_first
from weave_cli.engine.restarts.reconnection import DisconnectedContainer, reconnect, start_if_due


class Outcome(Enum):
    CONNECTED = auto()
    STARTED = auto()
    FAILED = auto()


def restore_containers(
    client: Docker,
    network: str,
    disconnected: Sequence[DisconnectedContainer],
    stranded: Sequence[DisconnectedContainer] = (),
) -> Iterator[tuple[Outcome, str]]:
    """Yield after each action, with a message, so that a daemon can stop between two containers.

    The containers are listed as by Docker, newest first. The stranded ones need only a start.
    """
    connected = []
    for container in reversed(disconnected):
        outcome, message = _connect(client, container, network)
        if outcome is Outcome.CONNECTED:
            connected.append(container)
        yield outcome, message
    for container in sort_dependencies_first((*connected, *reversed(stranded))):
        try:
            if start_if_due(client, container):
                yield Outcome.STARTED, f"started container {container.name}, whose network had been removed"
        except DockerError as error:
            yield Outcome.FAILED, error.message


def _connect(client: Docker, container: DisconnectedContainer, network: str) -> tuple[Outcome, str]:
    if container.is_lost:
        return Outcome.FAILED, (
            f"container {container.name} can no longer start: it was created with the ID of network"
            f" {network}, which was removed. Recreate it with --network={quote_word(network)}."
        )
    try:
        reconnect(client, container, network)
    except DockerError as error:
        return Outcome.FAILED, (
            f"{error.message}. It starts without the network until you connect it:"
            f" {container.connect_command(network)}"
        )
    return Outcome.CONNECTED, (
        f"connected container {container.name} to the new network {network}; its previous network was removed"
    )
