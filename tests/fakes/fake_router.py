"""The fake router: canned responses, and an in-memory model of the routes that daemons use.

Tests run it in their event loop with `running_router`, or in a thread with `router_http.serving`.
Tests of the API itself use the real one, in `api_router.py`.
"""

from __future__ import annotations

import asyncio
import json
import socket
import ssl
import uuid
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager

from aiohttp import web

from weave_cli.net.addresses import Cidr, format_address, parse_address, parse_cidr
from weave_cli.router_api.endpoints import INSTANCE_HEADER
from weave_cli.router_api.error_reasons import ERROR_HEADER, Reason, format_error_header
from weave_cli.router_api.responses import AllocatorState

Handler = Callable[[web.Request], Awaitable[web.StreamResponse]]
#: Status and body, optionally followed by the reason and the owner for the error header.
CannedResponse = tuple[int, str] | tuple[int, str, Reason, str]

OWN_NAME = "7a:00:00:00:00:01"
OWN_ORIGIN = 0x7A0000000001
OTHER_ORIGIN = 0x7A0000000002


class FakeRouterApi:
    """Tests set and inspect the public attributes. `start` and `stop` simulate restarts.

    Its error texts differ from the real ones, so that a client that depends on them fails its tests.
    """

    def __init__(self) -> None:
        self.default_subnet = parse_cidr("10.32.0.0/12")
        self.domain: str | None = "weave.local."
        self.allocation_range = parse_cidr("10.0.0.0/8")
        self.allocator_state = AllocatorState.READY
        self.withheld: dict[str, str] = {}
        self.ipam_status = "any text"
        """The description of the allocator state, for users."""
        self.ring = asyncio.Event()
        """Allocations and claims wait for it."""
        self.ring.set()
        self.waiting = 0
        """Number of calls that are waiting for the ring."""
        self.owned: dict[str, list[Cidr]] = {}
        self.foreign: dict[int, str] = {}
        """Addresses of other peers, with the peer's name."""
        self.names: set[tuple[str, int, int, str]] = set()
        """Container, origin, address, fqdn."""
        self.answers: dict[str, CannedResponse] = {}
        """By `METHOD TARGET`; they take precedence over the model."""
        self.requests: list[str] = []
        """`METHOD TARGET` of each request."""
        self.asked: list[tuple[str, str]] = []
        """`METHOD TARGET` and body of each request."""
        self.accepts: list[str | None] = []
        """The Accept header of each request."""
        self.instance = ""
        self.address = ""
        self._runner: web.AppRunner | None = None
        self._port = 0

    async def start(self, tls: ssl.SSLContext | None = None) -> None:
        """Listen on loopback, on the same port each time, as a new process of the router."""
        self.instance = uuid.uuid4().hex
        application = web.Application(middlewares=[self._respond])
        application.add_routes(self._routes())
        self._runner = web.AppRunner(application, handler_cancellation=True, shutdown_timeout=0.1)
        await self._runner.setup()
        self._listener = socket.create_server(("127.0.0.1", self._port))
        await web.SockSite(self._runner, self._listener, ssl_context=tls).start()
        self._port = self._runner.addresses[0][1]
        self.address = f"127.0.0.1:{self._port}"

    async def stop(self) -> None:
        if self._runner is not None:
            await self._finish_accepting()
            await self._runner.cleanup()
            self._runner = None

    async def _finish_accepting(self) -> None:
        """asyncio leaks a connection that it has accepted, but not set up, when its server closes."""
        asyncio.get_running_loop().remove_reader(self._listener)
        for _step in ("create the transport", "connect the protocol", "start the handler"):
            await asyncio.sleep(0)

    def add_name(self, container: str, address: str, fqdn: str, *, origin: int = OWN_ORIGIN) -> None:
        self.names.add((container, origin, parse_address(address), fqdn))

    def _routes(self) -> list[web.RouteDef]:
        return [
            web.get("/ipinfo/defaultsubnet", self._default_subnet),
            web.get("/ip", self._owned),
            web.post("/ip/{id}", self._allocate),
            web.post("/ip/{id}/{ip}/{prefix}", self._allocate),
            web.put("/ip/{id}/{ip}/{prefix}", self._claim),
            web.delete("/ip/{id}", self._delete),
            web.get("/domain", self._domain),
            web.get("/name", self._names),
            web.delete("/name/{container}", self._remove_names),
            web.delete("/name/{container}/{ip}", self._remove_names),
            web.get("/report", self._report),
            web.get("/ipinfo/status", self._allocator_status),
        ]

    @web.middleware
    async def _respond(self, request: web.Request, handler: Handler) -> web.StreamResponse:
        line = f"{request.method} {request.raw_path}"
        self.requests.append(line)
        self.asked.append((line, await request.text()))
        self.accepts.append(request.headers.get("Accept"))
        response: web.StreamResponse
        try:
            response = _build_response(self.answers[line]) if line in self.answers else await handler(request)
        except web.HTTPNotFound:
            response = web.Response(status=404, text="404 page not found\n")
        response.headers[INSTANCE_HEADER] = self.instance
        return response

    async def _default_subnet(self, _request: web.Request) -> web.Response:
        return web.Response(text=str(self.default_subnet))

    async def _owned(self, _request: web.Request) -> web.Response:
        rows = [
            {"containerid": ident, "addrs": [str(cidr) for cidr in cidrs]}
            for ident, cidrs in self.owned.items()
        ]
        return web.json_response({"owned": rows or None})

    async def _allocate(self, request: web.Request) -> web.Response:
        await self._wait_for_ring()
        subnet = self.default_subnet
        if "ip" in request.match_info:
            subnet = parse_cidr(f"{request.match_info['ip']}/{request.match_info['prefix']}")
        if not subnet.network.overlaps(self.allocation_range.network):
            return _error(f"bad subnet {subnet}", Reason.SUBNET_OUT_OF_RANGE)
        taken = {cidr.address for cidrs in self.owned.values() for cidr in cidrs} | set(self.foreign)
        usable = subnet.usable
        address = next(candidate for candidate in range(usable.start, usable.end) if candidate not in taken)
        cidr = Cidr(address, subnet.prefix_len)
        self.owned.setdefault(self._ident(request, cidr), []).append(cidr)
        return web.Response(text=str(cidr))

    async def _claim(self, request: web.Request) -> web.Response:
        await self._wait_for_ring()
        cidr = parse_cidr(f"{request.match_info['ip']}/{request.match_info['prefix']}")
        ident = self._ident(request, cidr)
        if cidr.address in self.foreign:
            return _error(f"{cidr} belongs to {self.foreign[cidr.address]}", Reason.OWNED_BY_PEER)
        for other, cidrs in self.owned.items():
            if other != ident and any(held.address == cidr.address for held in cidrs):
                return _error(f"{cidr} is taken", Reason.ADDRESS_IN_USE, other)
        self.owned[ident] = [cidr]
        return web.Response(status=204)

    async def _delete(self, request: web.Request) -> web.Response:
        ident = request.match_info["id"]
        if self.owned.pop(ident, None) is None:
            return _error(f"unknown owner {ident}", Reason.OTHER)
        return web.Response(status=204)

    async def _domain(self, _request: web.Request) -> web.Response:
        if self.domain is None:
            raise web.HTTPNotFound
        return web.Response(text=self.domain)

    async def _names(self, request: web.Request) -> web.Response:
        if request.headers.get("Accept") != "application/json":
            return web.Response(status=405)
        rows = [
            {
                "ContainerID": container,
                "Origin": origin,
                "Addr": format_address(address),
                "Hostname": fqdn,
                "Version": 0,
                "Tombstone": 0,
            }
            for container, origin, address, fqdn in sorted(self.names)
        ]
        return web.Response(text=json.dumps(rows or None))

    async def _remove_names(self, request: web.Request) -> web.Response:
        address = request.match_info.get("ip")
        fqdn = request.query.get("fqdn")
        self.names = {
            name
            for name in self.names
            if name[0] != request.match_info["container"]
            or name[1] != OWN_ORIGIN
            or (address is not None and name[2] != parse_address(address))
            or (fqdn is not None and name[3] != fqdn)
        }
        return web.Response(status=204)

    async def _report(self, request: web.Request) -> web.Response:
        assert request.query["format"] == "{{.Router.Name}}"
        return web.Response(text=OWN_NAME)

    async def _allocator_status(self, _request: web.Request) -> web.Response:
        status = {"state": self.allocator_state, "description": self.ipam_status}
        return web.json_response(status | ({"withheld": self.withheld} if self.withheld else {}))

    async def _wait_for_ring(self) -> None:
        self.waiting += 1
        try:
            await self.ring.wait()
        finally:
            self.waiting -= 1

    @staticmethod
    def _ident(request: web.Request, cidr: Cidr) -> str:
        ident = request.match_info["id"]
        return format_address(cidr.address) if ident == "_" else ident


def _build_response(canned: CannedResponse) -> web.Response:
    headers = {ERROR_HEADER: format_error_header(*canned[2:])} if len(canned) == 4 else {}
    return web.Response(status=canned[0], text=canned[1], headers=headers)


def _error(text: str, reason: Reason, owner: str = "") -> web.Response:
    return _build_response((400, f"{text}\n", reason, owner))


@asynccontextmanager
async def running_router() -> AsyncIterator[FakeRouterApi]:
    """A router that listens for as long as the context lasts."""
    router = FakeRouterApi()
    await router.start()
    try:
        yield router
    finally:
        await router.stop()
