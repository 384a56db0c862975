"""HTTP routes of the address allocator."""

from __future__ import annotations

import asyncio
from typing import Final

from aiohttp import web

from weave_cli.net.addresses import Cidr, parse_address, parse_cidr, parse_subnet
from weave_cli.router.http.parameters import cidr_text, json_response, read_flag, read_form, text_response
from weave_cli.router.ipam.service import AllocatorService
from weave_cli.router_api.allocation_pause import is_allocation_paused
from weave_cli.router_api.responses import CANCELLED

_PAUSE_POLL_S: Final = 0.05


class AddressRoutes:
    def __init__(self, addresses: AllocatorService) -> None:
        self._addresses = addresses

    def routes(self) -> list[web.RouteDef]:
        return [
            web.get("/ipinfo/defaultsubnet", self.default_subnet, allow_head=False),
            web.get("/ipinfo/tracker", self.tracker, allow_head=False),
            web.get("/ipinfo/unreachable", self.unreachable_owners, allow_head=False),
            web.get("/ring", self.ring, allow_head=False),
            web.get("/ip", self.owned, allow_head=False),
            web.post("/ip/{id}", self.allocate),
            web.post("/ip/{id}/{ip}/{prefix}", self.allocate),
            web.get("/ip/{id}", self.lookup, allow_head=False),
            web.get("/ip/{id}/{ip}/{prefix}", self.lookup, allow_head=False),
            web.put("/ip/{id}/{ip}/{prefix}", self.claim),
            web.delete("/ip/{id}/{ip}", self.free),
            web.delete("/ip/{id}", self.delete),
            web.delete("/peer/{id}", self.take_over),
        ]

    async def default_subnet(self, _request: web.Request) -> web.Response:
        return text_response(str(self._addresses.default_subnet))

    async def tracker(self, _request: web.Request) -> web.Response:
        """Respond with an empty line. Only Weave Net's script asks for the tracker."""
        return text_response("\n")

    async def unreachable_owners(self, request: web.Request) -> web.Response:
        """List the unreachable hosts that a request for an address in the subnet would need."""
        text = request.query.get("subnet")
        subnet = parse_cidr(text) if text else self._addresses.default_subnet
        return json_response(self._addresses.list_unreachable_owners(subnet))

    async def ring(self, _request: web.Request) -> web.Response:
        return web.Response() if await self._addresses.wait_for_ring() else text_response(CANCELLED)

    async def owned(self, _request: web.Request) -> web.Response:
        rows = [
            {"containerid": ident, "addrs": [str(cidr) for cidr in cidrs]}
            for ident, cidrs in self._addresses.owned().items()
        ]
        return json_response({"owned": rows or None})

    async def allocate(self, request: web.Request) -> web.Response:
        subnet = self._subnet(request)
        check_alive = read_flag(await read_form(request), "check-alive")
        await _wait_while_paused()
        cidr = await self._addresses.allocate(request.match_info["id"], subnet, is_container=check_alive)
        return text_response(CANCELLED if cidr is None else str(cidr))

    async def lookup(self, request: web.Request) -> web.Response:
        cidrs = self._addresses.lookup(request.match_info["id"], self._subnet(request))
        return text_response(" ".join(str(cidr) for cidr in cidrs))

    async def claim(self, request: web.Request) -> web.Response:
        cidr = parse_cidr(cidr_text(request))
        form = await read_form(request)
        if not read_flag(form, "noErrorOnUnknown"):  # set for addresses that are already in use
            await _wait_while_paused()
        claimed = await self._addresses.claim(
            request.match_info["id"],
            cidr,
            is_in_use=read_flag(form, "noErrorOnUnknown"),
            is_container=read_flag(form, "check-alive"),
            is_local_only=read_flag(form, "local-only"),  # fail if it is in another peer's share
        )
        return web.Response(status=204) if claimed else text_response(CANCELLED)

    async def free(self, request: web.Request) -> web.Response:
        self._addresses.free(request.match_info["id"], parse_address(request.match_info["ip"]))
        return web.Response(status=204)

    async def delete(self, request: web.Request) -> web.Response:
        """Release an owner's addresses. With `reuse-last`, all other free ones are allocated first."""
        self._addresses.delete(request.match_info["id"], reuse_last=read_flag(request.query, "reuse-last"))
        return web.Response(status=204)

    async def take_over(self, request: web.Request) -> web.Response:
        peer = request.match_info["id"]
        return text_response(f"{await self._addresses.remove_peer(peer)} IPs taken over from {peer}\n")

    def _subnet(self, request: web.Request) -> Cidr:
        has_subnet = "ip" in request.match_info
        return parse_subnet(cidr_text(request)) if has_subnet else self._addresses.default_subnet


async def _wait_while_paused() -> None:
    """Wait until `weave launch` has claimed the addresses of running containers."""
    while is_allocation_paused():  # noqa: ASYNC110 - another process ends the pause
        await asyncio.sleep(_PAUSE_POLL_S)
