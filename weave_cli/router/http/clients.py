"""What the router knows of the clients of its API. The listeners of a router share it."""

from __future__ import annotations

from aiohttp import web

from weave_cli.router.http.daemon_routes import RunningDaemons
from weave_cli.router.http.refusals import Refusals
from weave_cli.router_api.report.reports import Report


class ApiClients:
    """Plugin and proxy, and programs that were refused."""

    def __init__(self) -> None:
        self.refusals = Refusals()
        self._daemons = RunningDaemons()

    def routes(self) -> list[web.RouteDef]:
        return [
            web.put("/daemon/{name}", self._daemons.stay),
            web.get("/proxyaddrs", self._daemons.proxy_addresses, allow_head=False),
        ]

    def add_to(self, report: Report) -> None:
        """Add what Go routers have in their report about them, and who was refused."""
        self._daemons.add_to(report)
        if refused := self.refusals.list_programs():
            report["RefusedPrograms"] = refused

    async def end_calls(self, _application: web.Application) -> None:
        """The router ends: calls that last must not hold it up."""
        self._daemons.end_calls()
