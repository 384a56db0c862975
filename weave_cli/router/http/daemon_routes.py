"""Plugin and proxy tell the router that they run, by a call that lasts as long as they do.

So `/report` has the same about them as that of Go routers from 2.0 on, in which they were one program.
"""

from __future__ import annotations

import asyncio
from typing import Any, Final

from aiohttp import web
from multidict import MultiMapping

from weave_cli.router.http.parameters import list_values, read_form, text_answer
from weave_cli.router_api.report.reports import Plugin, Proxy, Report

_DAEMONS: Final = ("plugin", "proxy")


class RunningDaemons:
    """What runs now. All listeners of a router share it."""

    def __init__(self) -> None:
        self._running: dict[str, MultiMapping[Any]] = {}
        self._calls: set[asyncio.Event] = set()

    async def stay(self, request: web.Request) -> web.Response:
        """`PUT /daemon/NAME` lasts until the daemon ends, or the router."""
        name = request.match_info["name"]
        if name not in _DAEMONS:
            raise web.HTTPNotFound
        told, end = await read_form(request), asyncio.Event()
        self._running[name] = told
        self._calls.add(end)
        try:
            await end.wait()
        finally:
            self._calls.discard(end)
            if self._running.get(name) is told:  # else it has been restarted meanwhile
                del self._running[name]
        return web.Response(status=204)

    async def proxy_addresses(self, _request: web.Request) -> web.Response:
        if (proxy := self._running.get("proxy")) is None:
            raise web.HTTPNotFound
        return text_answer("".join(f"{address}\n" for address in list_values(proxy, "address")))

    def end_calls(self) -> None:
        """The router ends."""
        for end in self._calls:
            end.set()

    def add_to(self, report: Report) -> None:
        if (proxy := self._running.get("proxy")) is not None:
            report["Proxy"] = Proxy(Addresses=list_values(proxy, "address"))
        if (plugin := self._running.get("plugin")) is not None:
            report["Plugin"] = _describe_plugin(plugin, report)


def _describe_plugin(told: MultiMapping[Any], report: Report) -> Plugin:
    described: Plugin = {
        "Config": {
            "Socket": told.get("socket", ""),
            "MeshSocket": told.get("mesh-socket", ""),
            "Enable": True,
            "EnableV2": False,
            "EnableV2Multicast": False,
            "DNS": "DNS" in report,
            "DefaultSubnet": report["IPAM"]["DefaultSubnet"] if "IPAM" in report else "",
            "ProcPath": told.get("proc", ""),
        },
        "DriverName": told.get("driver", ""),
    }
    if mesh_driver := told.get("mesh-driver"):
        described["MeshDriverName"] = mesh_driver
    return described
