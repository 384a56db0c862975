"""HTTP routes that enable, disable and list discovery. No response contains the value of a label."""

from __future__ import annotations

import asyncio

from aiohttp import web

from weave_cli.base.errors import UsageError
from weave_cli.router.discovery.subsystem import DiscoverySubsystem
from weave_cli.router.http.access import AccessPolicy
from weave_cli.router.http.parameters import json_response, list_values, read_flag, read_form
from weave_cli.router_api.container_records import MAX_TEXT_LENGTH
from weave_cli.router_api.discovery import DEFAULT_PREFIXES, parse_prefixes
from weave_cli.router_api.discovery_settings import NetworkSettings


class DiscoveryRoutes:
    """Changes are shielded, so that a client that disconnects leaves nothing half done."""

    def __init__(self, discovery: DiscoverySubsystem, policy: AccessPolicy) -> None:
        self._discovery = discovery
        self._policy = policy

    def routes(self) -> list[web.RouteDef]:
        return [
            web.get("/discovery", self.list_networks, allow_head=False),
            web.get("/discovery-subscriptions", self.list_subscriptions, allow_head=False),
            web.get("/discovery-prefixes", self.list_prefixes, allow_head=False),
            web.put("/discovery-prefixes", self.put_prefixes),
            web.put("/discovery/{name}", self.enable),
            web.delete("/discovery/{name}", self.disable),
        ]

    async def list_networks(self, request: web.Request) -> web.Response:
        networks = self._discovery.list_networks()
        if not self._policy.is_root(request.transport):  # other users may read no part of a label
            for status in networks:
                status["withheldLabels"] = []
                status["usedLabels"] = []
                for conflict in status["conflicts"]:
                    conflict["definitions"] = []
        return json_response(networks)

    async def list_subscriptions(self, _request: web.Request) -> web.Response:
        """List, by network ID, the prefixes of the labels that any host reads from this host's containers."""
        return json_response(self._discovery.list_subscriptions())

    async def list_prefixes(self, _request: web.Request) -> web.Response:
        """Return the label prefixes that other hosts may choose; null without `--only-networks`."""
        return json_response({"prefixes": self._discovery.shared_prefixes})

    async def put_prefixes(self, request: web.Request) -> web.Response:
        """Replace the shared prefixes with the values of the repeatable parameter `prefix`."""
        self._discovery.share(parse_prefixes(list_values(await read_form(request), "prefix")))
        return web.Response(status=204)

    async def enable(self, request: web.Request) -> web.Response:
        form = await read_form(request)
        network_id = form.get("id")
        if not isinstance(network_id, str) or not 0 < len(network_id) <= MAX_TEXT_LENGTH:
            raise UsageError("the parameter id is missing or too long")
        prefixes = parse_prefixes(list_values(form, "prefix")) or DEFAULT_PREFIXES
        settings = NetworkSettings(network_id, prefixes, read_flag(form, "real-names"))
        await asyncio.shield(self._discovery.enable(request.match_info["name"], settings))
        return web.Response(status=204)

    async def disable(self, request: web.Request) -> web.Response:
        await asyncio.shield(self._discovery.disable(request.match_info["name"]))
        return web.Response(status=204)
