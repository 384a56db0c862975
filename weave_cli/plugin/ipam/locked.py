"""Finds containers that Docker is working on.

While Docker starts a container, or connects it to a network, it answers no `docker inspect` of it. Others it
answers within milliseconds.
"""

from __future__ import annotations

import http.client
import selectors
import time
from collections.abc import Collection
from contextlib import ExitStack
from typing import Final

from weave_cli.base.errors import DockerError
from weave_cli.base.settings import Settings
from weave_cli.engine.engine_http import open_connection, unreachable

#: Once Docker answers, the others get so many times what it took, and this part of the limit.
_FACTOR: Final = 3
_SLACK: Final = 1 / 8


def find_locked(settings: Settings, containers: Collection[str], limit_s: float) -> frozenset[str]:
    """Containers that Docker does not answer for within `limit_s`, or within much more time than for others.

    Raises DockerError if a request fails, or if Docker answers none at all: that says nothing about locks.
    """
    if not containers:
        return frozenset()
    paths = {"": "/_ping"} | {container: f"/containers/{container}/json" for container in containers}
    waiting = set(containers)
    has_answered = False
    began = time.monotonic()
    deadline = began + limit_s
    with ExitStack() as stack:
        selector = stack.enter_context(selectors.DefaultSelector())
        for container, path in paths.items():
            connection = open_connection(settings)
            stack.callback(connection.close)
            try:
                connection.request("GET", path)
            except (OSError, http.client.HTTPException) as error:
                raise unreachable(settings, error) from error
            assert connection.sock is not None
            selector.register(connection.sock, selectors.EVENT_READ, container)
        while waiting and (left_s := deadline - time.monotonic()) > 0:
            for key, _ in selector.select(left_s):
                selector.unregister(key.fileobj)
                waiting.discard(key.data)
                has_answered = True
                took_s = time.monotonic() - began
                deadline = began + min(limit_s, _FACTOR * took_s + _SLACK * limit_s)
    if not has_answered:
        raise DockerError(f"Docker did not respond within {limit_s:g} s")
    return frozenset(waiting)
