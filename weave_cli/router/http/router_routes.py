"""HTTP routes of the router itself: targets, status and report."""

from __future__ import annotations

import asyncio
import json
from collections.abc import Callable
from functools import partial
from typing import Final

from aiohttp import web

from weave_cli.router.http import status_text
from weave_cli.router.http.clients import ApiClients
from weave_cli.router.http.parameters import (
    accepts_json,
    error_response,
    list_values,
    read_flag,
    read_form,
    text_response,
)
from weave_cli.router.http.router_interface import RouterService
from weave_cli.router.http.status_page import load_page, make_overview
from weave_cli.router.http.template.evaluator import TemplateRunError
from weave_cli.router.http.template.process import render_in_subprocess
from weave_cli.router.http.template.syntax import TemplateSyntaxError
from weave_cli.router_api.error_reasons import Reason
from weave_cli.router_api.report.ipam import RingState, find_ring_state
from weave_cli.router_api.report.reports import Report
from weave_cli.router_api.responses import AllocatorState

#: Reports with more peers are encoded in a thread: with 200 peers, encoding would delay heartbeats.
_LARGE_MESH: Final = 30
_ALLOCATOR_STATES: Final = {
    RingState.READY: AllocatorState.READY,
    RingState.WAITING: AllocatorState.EXHAUSTED,
}
_TEMPLATE_ERROR: Final = "error during template execution\n"

STATUS_PAGES: Final[dict[str, Callable[[Report], str]]] = {
    "/status": status_text.overview,
    "/status/targets": status_text.targets,
    "/status/connections": status_text.connections,
    "/status/peers": status_text.peers,
    "/status/dns": status_text.dns,
    "/status/ipam": status_text.ipam,
}


class RouterRoutes:
    def __init__(self, router: RouterService, clients: ApiClients) -> None:
        self._router = router
        self._clients = clients
        self._rendering = asyncio.Lock()
        # An upgrade replaces the files under a running service, and the page must match `overview`.
        self._page = load_page()

    def routes(self) -> list[web.RouteDef]:
        without_allocator = [web.delete("/peer/{id}", self.take_over_nothing)]
        return [
            *(without_allocator if self._router.addresses is None else ()),
            web.post("/connect", self.connect),
            web.post("/forget", self.forget),
            web.delete("/peer", self.leave),
            web.post("/rejoin", self.rejoin),
            web.get("/inquiry/{want}", self.inquire, allow_head=False),
            web.get("/ipinfo/status", self.allocator_status, allow_head=False),
            *self.read_only_routes(),
        ]

    def read_only_routes(self) -> list[web.RouteDef]:
        return [
            web.get("/", self.page, allow_head=False),
            web.get("/overview", self.overview, allow_head=False),
            web.get("/report", self.report, allow_head=False),
            web.get("/metrics", self.metrics, allow_head=False),
            *(web.get(path, self.status, allow_head=False) for path in STATUS_PAGES),
        ]

    async def connect(self, request: web.Request) -> web.Response:
        form = await read_form(request)
        errors = await self._router.connect(list_values(form, "peer"), replace=read_flag(form, "replace"))
        if errors:
            return text_response("".join(f"{line}\n" for line in errors), status=400)
        return web.Response()

    async def forget(self, request: web.Request) -> web.Response:
        self._router.forget(list_values(await read_form(request), "peer"))
        return web.Response()

    async def leave(self, _request: web.Request) -> web.Response:
        await self._router.leave()
        return web.Response(status=204)

    async def rejoin(self, _request: web.Request) -> web.Response:
        return text_response(await self._router.rejoin())

    async def inquire(self, request: web.Request) -> web.Response:
        """Return the peers' responses to an inquiry. Not in Weave Net."""
        about = request.query.getall("about", [])
        return web.json_response(await self._router.inquire(request.match_info["want"], about))

    async def take_over_nothing(self, _request: web.Request) -> web.Response:
        """Respond with success to a takeover on a router without an allocator, which has nothing to take."""
        return web.Response()

    async def allocator_status(self, _request: web.Request) -> web.Response:
        """The allocator's line of `/status`, with a machine-readable state. Not in Weave Net."""
        ipam = self._router.report().get("IPAM")
        if ipam is None:
            return web.json_response({"state": AllocatorState.DISABLED, "description": ""})
        state = AllocatorState.UNAVAILABLE
        is_paused = "Refusal" in ipam or "Pause" in ipam
        if not is_paused:
            state = _ALLOCATOR_STATES.get(find_ring_state(ipam), state)
        status: dict[str, object] = {"state": state, "description": status_text.describe_allocator(ipam)}
        if is_paused:
            status["paused"] = True
        if self._router.addresses and (withheld := self._router.addresses.explain_withheld()):
            status["withheld"] = withheld
        return web.json_response(status)

    async def status(self, request: web.Request) -> web.Response:
        try:
            text = STATUS_PAGES[request.path](self._router.report())
        except status_text.NoSuchPageError:
            return error_response(_TEMPLATE_ERROR, 500, Reason.TEMPLATE_FAILED)
        ready = request.path != "/status" or self._router.is_ready
        return text_response(text, status=200 if ready else 503)

    async def page(self, _request: web.Request) -> web.Response:
        body, headers = self._page
        return web.Response(body=body, headers=headers)

    async def overview(self, _request: web.Request) -> web.Response:
        router = self._router
        overview = make_overview(
            self._read_full_report(),
            router.networks.networks(),
            router.ipv6_subnets.find(),
            router.network_status.list_exposures(),
            self._clients.default_network,
        )
        return web.json_response(overview, headers={"Cache-Control": "no-store"})

    async def metrics(self, _request: web.Request) -> web.Response:
        # Rarely needed, and the library costs memory and 0.1 s to import.
        from weave_cli.router.http.metrics import CONTENT_TYPE, metrics

        return web.Response(body=metrics(self._read_full_report()), headers={"Content-Type": CONTENT_TYPE})

    def _read_full_report(self) -> Report:
        report = self._router.report()
        self._clients.add_to(report)
        return report

    async def report(self, request: web.Request) -> web.Response:
        report = self._read_full_report()
        if accepts_json(request):
            encode = partial(json.dumps, report, indent=4, ensure_ascii=False)
            is_large = len(report["Router"]["Peers"]) > _LARGE_MESH
            text = await asyncio.to_thread(encode) if is_large else encode()
            return web.Response(body=text.encode("utf-8", "replace"), content_type="application/json")
        formats = request.query.getall("format", [])
        if len(formats) != 1:
            return text_response("error: must supply one format parameter\n", status=400)
        if formats[0] == "{{.Router.Name}}":
            # The plugin needs this to register DNS names, and must not queue behind users' templates.
            return text_response(report["Router"]["Name"])
        # Only `weave report -f` needs these.
        data = {"IPAM": None, "DNS": None, "Proxy": None, "Plugin": None, **report}
        try:
            async with self._rendering:
                return text_response(await render_in_subprocess(formats[0], data))
        except TemplateSyntaxError as error:
            return text_response(f"template: format:1: {error}\n", status=400)
        except TemplateRunError:
            return error_response(_TEMPLATE_ERROR, 500, Reason.TEMPLATE_FAILED)
