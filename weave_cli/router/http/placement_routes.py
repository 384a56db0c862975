"""HTTP routes for `weave place`, and for the plugin, which enforces this host's placements."""

from __future__ import annotations

from aiohttp import web

from weave_cli.base.errors import UsageError
from weave_cli.base.json_values import Json, JsonError
from weave_cli.router.http.parameters import json_response, read_form, text_response
from weave_cli.router.placements.subsystem import PlacementSubsystem
from weave_cli.router_api.placements import format_local, parse_placement


class PlacementRoutes:
    def __init__(self, placements: PlacementSubsystem) -> None:
        self._placements = placements

    def routes(self) -> list[web.RouteDef]:
        return [
            web.get("/placement", self.read, allow_head=False),
            web.put("/placement/{project}", self.put),
            web.delete("/placement/{project}", self.remove),
        ]

    async def read(self, request: web.Request) -> web.Response:
        local = await self._placements.read((await read_form(request)).get("after", ""))
        if local is None:
            return text_response("the router is stopping\n", status=503)
        return json_response(format_local(local))

    async def put(self, request: web.Request) -> web.Response:
        try:
            placement = parse_placement(Json.parse((await read_form(request)).get("placement", "")))
        except JsonError as error:
            raise UsageError(f"invalid placement: {error}") from None
        if placement.project != request.match_info["project"]:
            raise UsageError("the placement's Project differs from the one in the path")
        self._placements.put(placement.project, placement)
        return web.Response(status=204)

    async def remove(self, request: web.Request) -> web.Response:
        self._placements.put(request.match_info["project"], None)
        return web.Response(status=204)
