"""HTTP routes for exposed addresses and networks. Weave Net has only `POST /expose`."""

from __future__ import annotations

import asyncio

from aiohttp import web

from weave_cli.base.errors import UsageError, WeaveError
from weave_cli.base.go_booleans import FALSE_VALUES, TRUE_VALUES
from weave_cli.base.json_values import Json, JsonError
from weave_cli.net.addresses import Cidr, parse_cidr
from weave_cli.router.http.parameters import (
    cidr_text,
    json_response,
    list_values,
    read_flag,
    read_form,
    text_response,
)
from weave_cli.router.http.router_interface import RouterService
from weave_cli.router.networks.definitions import is_valid_name
from weave_cli.router_api.exposures import parse_sources
from weave_cli.router_api.network_copies import decode_copy
from weave_cli.router_api.shared_networks import decode_request, encode_entries


class NetworkRoutes:
    def __init__(self, router: RouterService) -> None:
        self._router = router

    def routes(self) -> list[web.RouteDef]:
        return [
            web.post("/expose/{ip}/{prefix}", self.expose),
            web.delete("/expose/{ip}/{prefix}", self.hide),
            web.get("/ipinfo/ipv6subnet", self.find_ipv6_subnet, allow_head=False),
            web.get("/ipinfo/ipv6subnet/{ip}/{prefix}", self.find_ipv6_subnet, allow_head=False),
            web.put("/realm/{key}", self.ensure_devices),
            web.delete("/realm/{key}", self.drop_devices),
            web.get("/network", self.list_networks, allow_head=False),
            web.put("/network/{name}", self.create),
            web.delete("/network/{name}", self.remove),
            web.get("/network/{name}/hosts", self.list_hosts, allow_head=False),
            web.post("/network/{name}/accept", self.accept),
            web.post("/network-watch", self.watch),
            web.put("/network-copies", self.put_copies),
        ]

    # The host's own addresses on the network

    async def expose(self, request: web.Request) -> web.Response:
        cidr = _parse_exposed_cidr(request)
        form = await read_form(request)
        sources = parse_sources(list_values(form, "allow-from"))
        text = form.get("skipNAT", "false")
        if text not in TRUE_VALUES | FALSE_VALUES:
            raise UsageError(f"unable to parse skipNAT option: {text}")
        try:
            # A client that disconnects must not leave an address without its firewall rules.
            await asyncio.shield(
                self._router.exposures.expose(cidr, masquerades=text not in TRUE_VALUES, allow_from=sources)
            )
        except WeaveError as error:
            return text_response(f"unable to expose: {error.message}\n", status=500)
        return web.Response(status=204)

    async def hide(self, request: web.Request) -> web.Response:
        cidr = _parse_exposed_cidr(request)
        try:
            await asyncio.shield(self._router.exposures.hide(cidr))
        except WeaveError as error:
            return text_response(f"unable to hide: {error.message}\n", status=500)
        return web.Response(status=204)

    async def find_ipv6_subnet(self, request: web.Request) -> web.Response:
        """The IPv6 subnet paired with an IPv4 subnet; 404 if the router was launched without IPv6."""
        ipv4 = parse_cidr(cidr_text(request)) if "ip" in request.match_info else None
        subnet = self._router.ipv6_subnets.find(ipv4)
        return web.Response(status=404) if subnet is None else text_response(str(subnet))

    # The devices of isolated networks, for the plugin

    async def ensure_devices(self, request: web.Request) -> web.Response:
        """Create the devices of an isolated network, and respond with the name of its bridge."""
        return text_response((await self._router.isolated_networks.ensure(request.match_info["key"])).bridge)

    async def drop_devices(self, request: web.Request) -> web.Response:
        has_dropped = await self._router.isolated_networks.drop(request.match_info["key"])
        return web.Response(status=204 if has_dropped else 404)

    # Mesh-wide networks, for the command line and the plugin

    async def list_networks(self, _request: web.Request) -> web.Response:
        return json_response(encode_entries(self._router.networks.networks()))

    async def create(self, request: web.Request) -> web.Response:
        wanted = decode_request(await read_form(request))
        note = await self._router.networks.create(request.match_info["name"], wanted)
        return text_response(note) if note else web.Response(status=204)

    async def remove(self, request: web.Request) -> web.Response:
        self._router.networks.remove(request.match_info["name"])
        return web.Response(status=204)

    async def accept(self, request: web.Request) -> web.Response:
        self._router.networks.accept(request.match_info["name"])
        return web.Response(status=204)

    async def list_hosts(self, request: web.Request) -> web.Response:
        name = request.match_info["name"]
        status = self._router.network_status
        if read_flag(await read_form(request), "local"):
            return json_response([await status.inspect_local(name)])
        return json_response(await status.inspect(name, self._router.report()))

    async def watch(self, request: web.Request) -> web.Response:
        """Let the plugin follow the list of networks: it sends the last `revision` that it has seen."""
        feed = self._router.network_status.feed
        if not await feed.watch((await read_form(request)).get("revision", "")):
            return text_response("the router is stopping\n", status=503)
        rows = encode_entries(self._router.networks.networks())
        requested = self._router.networks.take_requests()
        return json_response({"revision": feed.revision, "networks": rows, "requested": requested})

    async def put_copies(self, request: web.Request) -> web.Response:
        """Record how this host's Docker networks compare with a revision of the list of networks."""
        form = await read_form(request)
        try:
            rows = Json.parse(form.get("copies", "")).fields()
        except JsonError as error:
            raise UsageError("copies is not a JSON object") from error
        copies = {name: decode_copy(row) for name, row in rows.items() if is_valid_name(name)}
        feed = self._router.network_status.feed
        feed.pools = [parse_cidr(pool) for pool in list_values(form, "pool")]
        feed.report(form.get("revision", ""), copies)
        return web.Response(status=204)


def _parse_exposed_cidr(request: web.Request) -> Cidr:
    try:
        return parse_cidr(cidr_text(request))
    except UsageError as error:
        raise UsageError(f"unable to parse ip addr: {error.message}") from error
