"""Inspects many containers without waiting for the busy ones.

Docker locks a container during `docker cp`, `docker diff`, a start or a network connect. An inspection blocks
meanwhile, which can be an hour, and stays in Docker even if its client leaves. So a request is never
abandoned or repeated: it waits in its thread, and later reads share it.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable
from concurrent.futures import FIRST_COMPLETED, Future, wait
from contextlib import suppress
from threading import Thread
from typing import TYPE_CHECKING, Final, NamedTuple

from weave_cli.base.clock import read_steady
from weave_cli.engine.connection.errors import QueryError

if TYPE_CHECKING:
    from weave_cli.engine.api_types import ContainerDetails

#: The next container is inspected after this time, even if the previous one has not responded.
STAGGER_S: Final = 0.015
#: Most starts and network connects end within this time.
BUSY_AFTER_S: Final = 1.5
#: The limit where others are waiting, or where the caller has already waited for another container.
SHORT_WAIT_S: Final = 0.25
#: A container is busy only if it takes this many times longer than a request that needs no lock.
_SLOW_FACTOR: Final = 4
#: With more pending requests, the engine is probably overloaded, so further ones are sent slowly.
_MANY_PENDING: Final = 32


class _Request(NamedTuple):
    sent_at: float
    response: Future[ContainerDetails | None]


_pending: dict[str, _Request] = {}


def inspect_each(
    inspect: Callable[[str], ContainerDetails | None],
    ids: Iterable[str],
    probe: Callable[[], object],
    limit_s: float,
) -> dict[str, ContainerDetails | None]:
    """Return the results of `inspect` by ID, without those of busy containers. Raises its errors.

    probe: makes a request that needs no lock, to find out whether the whole engine is slow.
    """
    if _pending:
        limit_s = min(limit_s, SHORT_WAIT_S)
    began = read_steady()
    requests = {key: _pending.get(key) or _send(inspect, key) for key in ids}
    if not _wait_for_all(requests.values(), limit_s):
        probed_at = read_steady()
        with suppress(QueryError):  # a refusal shows the speed as well
            probe()
        _wait_for_all(requests.values(), _SLOW_FACTOR * (read_steady() - probed_at))
        _wait_while_responding({response for sent_at, response in requests.values() if sent_at >= began})
    return {key: request.response.result() for key, request in requests.items() if request.response.done()}


def _send(inspect: Callable[[str], ContainerDetails | None], container_id: str) -> _Request:
    request = _Request(read_steady(), Future())

    def run() -> None:
        try:
            try:
                details = inspect(container_id)
            finally:
                _pending.pop(container_id, None)  # first, so that the next read gets a new response
            request.response.set_result(details)
        except Exception as error:
            request.response.set_exception(error)

    _pending[container_id] = request
    Thread(target=run, name="docker", daemon=True).start()
    wait([request.response], SHORT_WAIT_S if len(_pending) > _MANY_PENDING else STAGGER_S)
    return request


def _wait_while_responding(responses: set[Future[ContainerDetails | None]]) -> None:
    """Wait for an engine that is working through a backlog, as on a slow disk, which the probe bypasses."""
    while done := wait(responses, SHORT_WAIT_S, FIRST_COMPLETED).done:
        responses -= done


def _wait_for_all(requests: Collection[_Request], limit_s: float) -> bool:
    """Wait until each request has a response or is `limit_s` old, and return whether all have one."""
    for sent_at, response in sorted(requests, key=lambda request: request.sent_at, reverse=True):
        if not wait([response], sent_at + limit_s - read_steady()).done:
            return False  # the remaining ones are older
    return True
