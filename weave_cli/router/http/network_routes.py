"""HTTP routes for exposed addresses and networks. Weave Net has only `POST /expose`."""

from __future__ import annotations

from aiohttp import web

from weave_cli.base.errors import UsageError, WeaveError
from weave_cli.net.addresses import Cidr, parse_cidr, parse_subnet
from weave_cli.net.ipv6 import Ipv6Subnets
from weave_cli.router.datapath.exposures import ExposureManager
from weave_cli.router.datapath.isolated_networks import IsolatedNetworkManager
from weave_cli.router.http.parameters import (
    FALSE_VALUES,
    TRUE_VALUES,
    cidr_text,
    list_values,
    read_flag,
    read_form,
    text_response,
    to_json,
)
from weave_cli.router.networks.directory import NetworkDirectory


class ExposureRoutes:
    """The host's own addresses on the network."""

    def __init__(self, exposures: ExposureManager) -> None:
        self._exposures = exposures

    def routes(self) -> list[web.RouteDef]:
        return [
            web.post("/expose/{ip}/{prefix}", self.expose),
            web.delete("/expose/{ip}/{prefix}", self.hide),
        ]

    async def expose(self, request: web.Request) -> web.Response:
        cidr = _parse_exposed_cidr(request)
        text = (await read_form(request)).get("skipNAT", "false")
        if text not in TRUE_VALUES | FALSE_VALUES:
            raise UsageError(f"unable to parse skipNAT option: {text}")
        try:
            await self._exposures.expose(cidr, masquerades=text not in TRUE_VALUES)
        except WeaveError as error:
            return text_response(f"unable to expose: {error.message}\n", status=500)
        return web.Response(status=204)

    async def hide(self, request: web.Request) -> web.Response:
        cidr = _parse_exposed_cidr(request)
        try:
            await self._exposures.hide(cidr)
        except WeaveError as error:
            return text_response(f"unable to hide: {error.message}\n", status=500)
        return web.Response(status=204)


class Ipv6Routes:
    """The IPv6 subnet paired with an IPv4 subnet; 404 if the router was launched without IPv6."""

    def __init__(self, subnets: Ipv6Subnets) -> None:
        self._subnets = subnets

    def routes(self) -> list[web.RouteDef]:
        paths = ("/ipinfo/ipv6subnet", "/ipinfo/ipv6subnet/{ip}/{prefix}")
        return [web.get(path, self.find, allow_head=False) for path in paths]

    async def find(self, request: web.Request) -> web.Response:
        subnet = self._subnets.find(parse_cidr(cidr_text(request)) if "ip" in request.match_info else None)
        return web.Response(status=404) if subnet is None else text_response(str(subnet))


class IsolatedNetworkRoutes:
    """The devices of isolated networks, for the plugin."""

    def __init__(self, isolated_networks: IsolatedNetworkManager) -> None:
        self._isolated_networks = isolated_networks

    def routes(self) -> list[web.RouteDef]:
        return [web.put("/realm/{key}", self.ensure), web.delete("/realm/{key}", self.drop)]

    async def ensure(self, request: web.Request) -> web.Response:
        return text_response((await self._isolated_networks.ensure(request.match_info["key"])).bridge)

    async def drop(self, request: web.Request) -> web.Response:
        return web.Response(
            status=204 if await self._isolated_networks.drop(request.match_info["key"]) else 404
        )


class NetworkRoutes:
    """Mesh-wide networks, for the command line and the plugin."""

    def __init__(self, networks: NetworkDirectory) -> None:
        self._networks = networks

    def routes(self) -> list[web.RouteDef]:
        return [
            web.get("/network", self.list_networks, allow_head=False),
            web.put("/network/{name}", self.create),
            web.delete("/network/{name}", self.remove),
        ]

    async def list_networks(self, _request: web.Request) -> web.Response:
        return web.Response(text=to_json(self._networks.networks()) + "\n", content_type="application/json")

    async def create(self, request: web.Request) -> web.Response:
        form = await read_form(request)
        options = dict(option.partition("=")[::2] for option in list_values(form, "option"))
        subnet = form.get("subnet")
        note = await self._networks.create(
            request.match_info["name"],
            parse_subnet(subnet) if subnet else None,
            options,
            is_internal=read_flag(form, "internal"),
        )
        return text_response(note) if note else web.Response(status=204)

    async def remove(self, request: web.Request) -> web.Response:
        self._networks.remove(request.match_info["name"])
        return web.Response(status=204)


def _parse_exposed_cidr(request: web.Request) -> Cidr:
    try:
        return parse_cidr(cidr_text(request))
    except UsageError as error:
        raise UsageError(f"unable to parse ip addr: {error.message}") from error
