"""The read-only subset of Docker's API that discovery serves for one network (docs/guides/discovery.md)."""

from __future__ import annotations

import asyncio
import json
import time
from collections import deque
from collections.abc import Awaitable, Callable, Mapping
from contextlib import suppress
from typing import Final

from aiohttp import web
from aiohttp.typedefs import Handler

from weave_cli import __version__
from weave_cli.base.clock import read_steady
from weave_cli.base.errors import UsageError
from weave_cli.daemon.tasks import wait_for_event
from weave_cli.router.discovery.catalog import (
    Container,
    Document,
    format_inspection,
    format_network,
    format_summary,
    list_events,
)
from weave_cli.router.discovery.filters import (
    CONTAINER_FILTERS,
    EVENT_FILTERS,
    NETWORK_FILTERS,
    parse_filters,
)
from weave_cli.router.mesh.failure_detector import RESTART_S

#: The oldest version that the clients of Docker 29 accept. The documents are the same for all versions.
_API_VERSION: Final = "1.44"
#: How long a request waits for the first complete list. caddy-docker-proxy drops all sites after an error.
_READY_TIMEOUT_S: Final = RESTART_S + 5
#: Traefik subscribes to events after it has listed the containers, and would miss a change in between.
_REPLAY_S: Final = 2.0
_MAX_QUEUED_EVENTS: Final = 1024
#: How long further events for Traefik wait for the list request that the last one causes.
_REFRESH_TIMEOUT_S: Final = 2.0
#: At shutdown, a client counts as finished after this time without a request.
_QUIET_S: Final = 0.5
_MAX_DRAIN_S: Final = 3.0


class DiscoveryApi:
    """The routes, and the containers that they serve."""

    def __init__(self, network: str, before_traefik: Callable[[int], Awaitable[None]]) -> None:
        """A Traefik that connects waits for `before_traefik`, which gets the number of connected ones."""
        self._network = network
        self._before_traefik = before_traefik
        self._traefik_streams = 0
        self._containers: Mapping[str, Container] = {}
        self._ready = asyncio.Event()
        self._listed = asyncio.Event()
        self._is_draining = self._has_successor = False
        self._read_at = float("-inf")
        self._recent: deque[tuple[float, Document]] = deque(maxlen=_MAX_QUEUED_EVENTS)
        #: One queue for each client of /events; None ends the stream.
        self._streams: set[asyncio.Queue[Document | None]] = set()

    def make_application(self) -> web.Application:
        application = web.Application(middlewares=[self._close_when_draining, _format_errors])
        for path, handler in (
            ("/_ping", self._ping),
            ("/version", self._version),
            ("/info", self._info),
            ("/containers/json", self._list_containers),
            ("/containers/{name}/json", self._inspect_container),
            ("/networks", self._list_networks),
            ("/networks/{name}", self._inspect_network),
            ("/events", self._events),
        ):
            for prefix in ("", r"/v{version:\d+\.\d+}"):
                application.router.add_get(prefix + path, handler, allow_head=path == "/_ping")
        return application

    def update(self, containers: Mapping[str, Container]) -> None:
        """Serve this complete list from now on, and send events for what has changed."""
        if self._ready.is_set() or self._streams:
            for event in list_events(self._containers, containers, time.time()):
                self._recent.append((read_steady(), event))
                for queue in list(self._streams):
                    queue.put_nowait(event)
                    if queue.qsize() > _MAX_QUEUED_EVENTS:
                        self._end_stream(queue)
        self._containers = containers
        self._ready.set()

    async def drain(self, *, has_successor: bool) -> None:
        """End the event streams, and wait for clients that are still inspecting the containers of a list.

        Unless another router takes the socket over, new lists are refused: Traefik keeps its routes if a list
        fails, but drops each container that it cannot inspect.
        """
        self._is_draining = True
        self._has_successor = has_successor
        if has_successor:  # a connection that was just accepted has not sent its request yet
            self._read_at = read_steady()
        for queue in list(self._streams):
            self._end_stream(queue)
        deadline = read_steady() + _MAX_DRAIN_S
        while (delay_s := min(self._read_at + _QUIET_S, deadline) - read_steady()) > 0:  # noqa: ASYNC110
            await asyncio.sleep(delay_s)

    @web.middleware
    async def _close_when_draining(self, request: web.Request, handler: Handler) -> web.StreamResponse:
        """Make clients reconnect, so that their next request goes to the new router."""
        response = await handler(request)
        if self._has_successor:
            response.force_close()
        return response

    def _end_stream(self, queue: asyncio.Queue[Document | None]) -> None:
        queue.put_nowait(None)
        self._streams.remove(queue)

    async def _read_containers(self) -> Mapping[str, Container]:
        if not await wait_for_event(self._ready, _READY_TIMEOUT_S):
            raise web.HTTPServiceUnavailable(
                text="weave discovery is waiting for hosts; see 'weave discovery ls'"
            )
        self._read_at = read_steady()
        return self._containers

    async def _ping(self, _request: web.Request) -> web.Response:
        return web.Response(text="OK", headers={"Api-Version": _API_VERSION, "Ostype": "linux"})

    async def _version(self, request: web.Request) -> web.Response:
        if _is_traefik(request):  # it asks once, before its first list
            await self._before_traefik(self._traefik_streams)
        return _respond(
            {
                "Platform": {"Name": "weave discovery"},
                "Version": __version__,
                "ApiVersion": _API_VERSION,
                "MinAPIVersion": "1.24",
                "Os": "linux",
            }
        )

    async def _info(self, _request: web.Request) -> web.Response:
        states = [container.state for container in (await self._read_containers()).values()]
        return _respond(
            {
                "Name": self._network,
                "ServerVersion": __version__,
                "OSType": "linux",
                "Containers": len(states),
                "ContainersRunning": states.count("running"),
                "ContainersPaused": states.count("paused"),
                "Swarm": {"LocalNodeState": "inactive"},
            }
        )

    async def _list_containers(self, request: web.Request) -> web.Response:
        _refuse_parameters(request, "limit", "since", "before")
        matches = parse_filters(request.query.get("filters", ""), CONTAINER_FILTERS)
        if self._is_draining and not self._has_successor:
            raise web.HTTPServiceUnavailable(text="weave discovery is stopping")
        self._listed.set()
        return _respond(
            [
                format_summary(container, self._network)
                for container in (await self._read_containers()).values()
                if matches(format_inspection(container, self._network))
            ]
        )

    async def _inspect_container(self, request: web.Request) -> web.Response:
        name = request.match_info["name"]
        containers = await self._read_containers()
        matches = (
            [containers[name]]
            if name in containers
            else [entry for entry in containers.values() if entry.name == name or entry.id.startswith(name)]
        )
        if not matches:
            raise web.HTTPNotFound(text=f"No such container: {name}")
        if len(matches) > 1:
            raise UsageError(f"multiple containers have the name or ID prefix {name}: use the full ID")
        return _respond(format_inspection(matches[0], self._network))

    async def _list_networks(self, request: web.Request) -> web.Response:
        matches = parse_filters(request.query.get("filters", ""), NETWORK_FILTERS)
        return _respond(list(filter(matches, [format_network(self._network)])))

    async def _inspect_network(self, request: web.Request) -> web.Response:
        name = request.match_info["name"]
        network = format_network(self._network)
        if name != self._network and not network["Id"].startswith(name):
            raise web.HTTPNotFound(text=f"network {name} not found")
        return _respond(network)

    async def _events(self, request: web.Request) -> web.StreamResponse:
        _refuse_parameters(request, "since", "until")
        matches = parse_filters(request.query.get("filters", ""), EVENT_FILTERS)
        queue: asyncio.Queue[Document | None] = asyncio.Queue()
        for sent_at, recent in self._recent:
            if sent_at > read_steady() - _REPLAY_S:
                queue.put_nowait(recent)
        response = web.StreamResponse(headers={"Content-Type": "application/json"})
        # Traefik ignores what an event says, and inspects all containers for each. So it gets one event per
        # refresh. Other clients may track single containers, and get all events.
        is_traefik = _is_traefik(request)
        self._streams.add(queue)
        self._traefik_streams += is_traefik
        try:
            with suppress(ConnectionError):
                await response.prepare(request)
                while (event := await queue.get()) is not None:
                    if matches(event):
                        if is_traefik:
                            self._listed.clear()
                            _discard_events(queue)
                        await response.write(f"{json.dumps(event)}\n".encode())
                        if is_traefik:
                            await wait_for_event(self._listed, _REFRESH_TIMEOUT_S)
        finally:
            self._streams.discard(queue)
            self._traefik_streams -= is_traefik
        return response


def _is_traefik(request: web.Request) -> bool:
    return request.headers.get("User-Agent", "").startswith("Traefik")


def _discard_events(queue: asyncio.Queue[Document | None]) -> None:
    """Empty a queue, except for the end of its stream."""
    if None in [queue.get_nowait() for _ in range(queue.qsize())]:
        queue.put_nowait(None)


def _respond(document: object, status: int = 200) -> web.Response:
    """Return JSON without a charset, because Docker's client compares the content type exactly."""
    return web.Response(body=json.dumps(document).encode(), status=status, content_type="application/json")


def _refuse_parameters(request: web.Request, *names: str) -> None:
    """Raise UsageError if one of these parameters is set. Docker's clients send 0 or -1 for no limit."""
    for name in names:
        if request.query.get(name, "") not in ("", "0", "-1"):
            raise UsageError(f"weave discovery does not support the parameter {name}")


@web.middleware
async def _format_errors(request: web.Request, handler: Handler) -> web.StreamResponse:
    """Refuse unknown routes, and convert errors to Docker's format."""
    if request.match_info.http_exception:
        message = (
            f"weave discovery does not support {request.method} {request.path}:"
            " it is read-only, and serves only containers, networks and events"
        )
        return _respond({"message": message}, status=403)
    try:
        return await handler(request)
    except web.HTTPException as error:
        return _respond({"message": error.text}, status=error.status)
    except UsageError as error:
        return _respond({"message": error.message}, status=400)
