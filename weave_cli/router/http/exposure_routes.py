"""HTTP routes for `weave expose --network` and `--dns`. Each responds with all exposures of this host."""

from __future__ import annotations

import asyncio

from aiohttp import web

from weave_cli.net.dns_names import check_dns_name
from weave_cli.router.http.parameters import json_response, list_values, read_flag, read_form
from weave_cli.router.http.router_interface import RouterService
from weave_cli.router_api.exposures import parse_sources


class ExposureRoutes:
    def __init__(self, router: RouterService) -> None:
        self._router = router

    def routes(self) -> list[web.RouteDef]:
        return [
            web.get("/exposure", self.list_all, allow_head=False),
            web.put("/exposure", self.set_automatic_dns),
            web.put("/exposure/{name}", self.expose),
            web.delete("/exposure/{name}", self.hide),
        ]

    async def list_all(self, _request: web.Request) -> web.Response:
        return json_response(await self._router.expose.list_exposures())

    async def set_automatic_dns(self, request: web.Request) -> web.Response:
        await self._router.exposures.set_dns(wants_dns=read_flag(await read_form(request), "dns"))
        return await self.list_all(request)

    async def expose(self, request: web.Request) -> web.Response:
        form = await read_form(request)
        names = list_values(form, "fqdn")
        for fqdn in names:
            check_dns_name(fqdn)
        change = self._router.expose.expose(
            request.match_info["name"],
            allow_from=parse_sources(list_values(form, "allow-from")),
            wants_dns=read_flag(form, "dns"),
            hostnames=[f"{fqdn.removesuffix('.')}." for fqdn in names],
        )
        await asyncio.shield(change)  # a client that disconnects must leave nothing half done
        return await self.list_all(request)

    async def hide(self, request: web.Request) -> web.Response:
        await asyncio.shield(self._router.expose.hide(request.match_info["name"]))
        return await self.list_all(request)
