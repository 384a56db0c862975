"""Chooses which API calls are changed, and attaches containers that start by themselves."""

from __future__ import annotations

import asyncio
import logging
import re
from typing import Final

from weave_cli.attach.registrar.router_monitor import RouterMonitor
from weave_cli.base.errors import WeaveError
from weave_cli.base.settings import Settings
from weave_cli.daemon.tasks import in_thread
from weave_cli.engine.async_client import AsyncDockerClient
from weave_cli.engine.events import ContainerEvent, Event
from weave_cli.host.netlink.messages import open_netlink
from weave_cli.proxy.http.exchange import Exchange, Rewriter, Target
from weave_cli.proxy.options import RewritingOptions
from weave_cli.proxy.registrar import ProxyRegistrar
from weave_cli.proxy.rewriting.attaching import Attacher
from weave_cli.proxy.rewriting.create import Create
from weave_cli.proxy.rewriting.creation import Naming
from weave_cli.proxy.rewriting.engine import Engine
from weave_cli.proxy.rewriting.exchanges import Commit, Exec, Inspect, List, Start
from weave_cli.proxy.rewriting.hostname import HostnameRule
from weave_cli.router_api.aio import AsyncRouterClient

log = logging.getLogger(__name__)

_START: Final = re.compile(r"/containers/([^/]+)/(?:re)?start")
_EXEC: Final = re.compile(r"/containers/([^/]+)/exec")
_INSPECT: Final = re.compile(r"/containers/[^/]+/json")

_LOOK_AGAIN_S: Final = 5.0


class ContainerRewriter(Rewriter):
    """Attaches containers, and changes the API calls that create and start them."""

    def __init__(self, options: RewritingOptions, settings: Settings, http_address: str) -> None:
        self._options = options
        rule = HostnameRule(options.hostname_match, options.hostname_replacement)
        self._naming = Naming(rule=rule, label=options.hostname_from_label)
        docker = self._docker = AsyncDockerClient(settings)
        router = self._router = AsyncRouterClient(http_address)
        self._engine = Engine(settings)
        self._monitor = RouterMonitor(router)
        self._registrar = ProxyRegistrar(docker, router, self._monitor, wants_dns=options.wants_dns)
        self._attacher = Attacher(docker, router, settings, options, self._registrar)
        self._monitor.add_listener(self._attacher.retry_now)
        self._looking: asyncio.Task[None] | None = None

    def wants(self, method: str, target: Target) -> Exchange | None:
        path = target.path
        if method == "POST":
            if path == "/containers/create":
                return Create(self._engine, self._options, self._naming)
            if path == "/commit":
                return Commit(self._engine)
            if match := _START.fullmatch(path):
                return Start(self._engine, self._options, self._attacher, match[1])
            if match := _EXEC.fullmatch(path):
                return Exec(self._engine, self._attacher, match[1])
        elif method == "GET" and self._options.rewrites_inspect:
            if path == "/containers/json":
                return List()
            if _INSPECT.fullmatch(path):
                return Inspect(self._attacher)
        return None

    async def run(self) -> None:
        await in_thread(_warm_up, "load")
        async with asyncio.TaskGroup() as group:
            group.create_task(self._registrar.run())
            group.create_task(self._monitor.run())
            group.create_task(self._docker.follow_events(self.on_subscribed, self.on_event))

    async def close(self) -> None:
        if self._looking is not None:
            self._looking.cancel()
        await self._attacher.close()
        await self._router.close()

    def on_subscribed(self) -> None:
        """Look for containers that started before; there are no events for them."""
        self._registrar.resync()
        if self._looking is not None:
            self._looking.cancel()
        self._looking = asyncio.get_running_loop().create_task(self._look_at_all())

    async def _look_at_all(self) -> None:
        """Repeat until it succeeds once."""
        while True:
            try:
                return await self._attacher.look_at_all()
            except WeaveError as error:
                log.warning("looking again in %.0f s: %s", _LOOK_AGAIN_S, error)
            except Exception:
                log.exception("looking at all containers failed; again in %.0f s", _LOOK_AGAIN_S)
            await asyncio.sleep(_LOOK_AGAIN_S)

    def on_event(self, event: Event) -> None:
        self._registrar.on_event(event)
        if not isinstance(event, ContainerEvent):
            return
        if event.action == "start":
            self._attacher.on_start(event.container_id)
        elif event.action == "die":
            self._attacher.on_end(event.container_id, event.exit_status)
        elif event.action == "destroy":
            self._attacher.on_removal(event.container_id)


def _warm_up() -> None:
    """The first netlink call takes 0.15 s for imports; do that before a container starts."""
    with open_netlink():
        pass
