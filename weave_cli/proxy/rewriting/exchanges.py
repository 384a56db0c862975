"""One class for each API call that is changed, but for the creation of containers."""

from __future__ import annotations

import asyncio
import logging
from contextlib import ExitStack, suppress
from dataclasses import replace
from typing import Final
from urllib.parse import unquote

from weave_cli.base.errors import WeaveError
from weave_cli.base.settings import DOCKER_SOCKET
from weave_cli.daemon.tasks import in_thread
from weave_cli.host.netlink.netns import is_in_our_namespace, read_interfaces
from weave_cli.net.addresses import format_address
from weave_cli.proxy.http.exchange import Answer, Exchange, Refusal, Request, describe
from weave_cli.proxy.options import RewritingOptions
from weave_cli.proxy.rewriting import documents
from weave_cli.proxy.rewriting.attaching import Attacher, NotAttached
from weave_cli.proxy.rewriting.creation import restore_host_config
from weave_cli.proxy.rewriting.engine import Engine
from weave_cli.proxy.rewriting.entrypoint import (
    describe_image,
    has_wrapper,
    hide_wrapper,
    hide_wrapper_in_row,
    show_ipv6,
    show_network,
)
from weave_cli.proxy.rewriting.proxied import ProxiedContainer, uses_other_namespace

log = logging.getLogger(__name__)

_OK: Final = 200
_BAD_REQUEST: Final = 400
_CONFLICT: Final = 409
#: How long `docker exec` waits for the network; longer than an address may take.
_EXEC_LIMIT_S: Final = 15.0


class Commit(Exchange):
    """POST /commit: the image starts without the wrapper, which only containers of the proxy have."""

    def __init__(self, engine: Engine) -> None:
        self._engine = engine

    async def prepare(self, request: Request) -> Request:
        try:
            facts = await self._engine.find_container(request.target.parameter("container") or "")
            if facts is None or not has_wrapper(facts):
                return request
            is_empty = request.body.strip() in (b"", b"null")
            document = describe_image(None if is_empty else documents.read_document(request.body), facts)
        except documents.Unreadable as error:
            log.info("leaving a commit to Docker: %s", error)
            return request
        except WeaveError as error:
            raise Refusal(describe(error)) from None
        headers = request.headers.with_line("Content-Type", "application/json")
        return replace(request, headers=headers, body=documents.write_document(document))


class Start(Exchange):
    """POST /containers/X/start and restart: answered when the container is attached."""

    def __init__(self, engine: Engine, options: RewritingOptions, attacher: Attacher, name: str) -> None:
        self._engine = engine
        self._options = options
        self._attacher = attacher
        self._name = unquote(name)
        self._container: ProxiedContainer | None = None
        self._before = 0
        self._uses_other_namespace = False
        self._stack = ExitStack()

    @property
    def holds_answer(self) -> bool:
        return self._container is not None

    async def prepare(self, request: Request) -> Request:
        with suppress(WeaveError):  # Docker answers with its own error
            self._container = await self._engine.find_proxied(self._name)
        if self._container is None:
            return request
        self._before = self._stack.enter_context(self._attacher.awaited(self._container))
        return await self._restore(request)

    async def _restore(self, request: Request) -> Request:
        """Keep our changes if an old client sends a new configuration with the start."""
        with suppress(documents.Unreadable):
            document = documents.read_document(request.body)
            resolver = await self._engine.find_resolver() if self._options.wants_dns else None
            assert self._container is not None
            mode = restore_host_config(document, self._container, resolver)
            if mode is not None:
                self._uses_other_namespace = uses_other_namespace(mode)
                return replace(request, body=documents.write_document(document))
        return request

    async def conclude(self, answer: Answer) -> Answer:
        if self._container is None or not 200 <= answer.status < 300:
            return answer
        try:
            await self._attacher.settle(self._container.id, self._before)
        except NotAttached as error:
            if self._uses_other_namespace and not error.is_its_own:
                return answer  # it did not have to wait, and has ended already
            raise Refusal(str(error), status=_BAD_REQUEST if error.is_its_own else 500) from None
        return answer

    async def close(self) -> None:
        self._stack.close()


class Exec(Exchange):
    """POST /containers/X/exec: the command waits for the network, like the container's program."""

    def __init__(
        self, engine: Engine, attacher: Attacher, name: str, *, limit_s: float = _EXEC_LIMIT_S
    ) -> None:
        self._engine = engine
        self._attacher = attacher
        self._name = unquote(name)
        self._limit_s = limit_s

    async def prepare(self, request: Request) -> Request:
        container = None
        try:
            async with asyncio.timeout(self._limit_s):
                container = await self._engine.find_proxied(self._name)
                if container is not None and container.pid:
                    await self._attacher.settle(container.id)
        except (WeaveError, NotAttached):
            pass  # Docker answers that the container does not run
        except TimeoutError:
            raise Refusal(self._explain_wait(container), status=_CONFLICT) from None
        return request

    def _explain_wait(self, container: ProxiedContainer | None) -> str:
        reason = None if container is None else self._attacher.find_trouble(container.id)
        return (
            f"container {self._name} still waits for the network{f': {reason}' if reason else '.'}"
            f" (a command is executed in it all the same with 'docker -H unix://{DOCKER_SOCKET} exec')"
        )


class Inspect(Exchange):
    """GET /containers/X/json with --rewrite-inspect: shows the weave address, hides the wrapper."""

    @property
    def holds_answer(self) -> bool:
        return True

    def __init__(self, attacher: Attacher) -> None:
        self._attacher = attacher

    async def conclude(self, answer: Answer) -> Answer:
        if answer.status != _OK:
            return answer
        try:
            document = documents.read_document(answer.body)
            container_id = documents.get_text(document, "Id")
            if self._attacher.is_awaited(container_id):
                with suppress(NotAttached):
                    await self._attacher.settle(container_id)
            pid = documents.get_object(document, "State").get("Pid") or 0
            if pid:
                await in_thread(lambda: _show_interface(document, int(pid)), "namespace")
            hide_wrapper(document)
        except (documents.Unreadable, WeaveError) as error:
            log.warning("an answer about a container stays as it is: %s", error)
            return answer
        return replace(answer, body=documents.write_document(document) + b"\n")


class List(Exchange):
    """GET /containers/json with --rewrite-inspect: hides the entrypoint wrapper."""

    @property
    def holds_answer(self) -> bool:
        return True

    async def conclude(self, answer: Answer) -> Answer:
        if answer.status != _OK:
            return answer
        try:
            rows = documents.read_rows(answer.body)
            for row in rows:
                hide_wrapper_in_row(row)
        except documents.Unreadable as error:
            log.warning("a list of containers stays as it is: %s", error)
            return answer
        return replace(answer, body=documents.write_document(rows) + b"\n")


def _show_interface(document: documents.Document, pid: int) -> None:
    """Add its first weave interface, if any."""
    with suppress(ProcessLookupError):
        for interface in () if is_in_our_namespace(pid) else read_interfaces(pid):
            if interface.is_guest and interface.addresses:
                first = interface.addresses[0]
                show_network(document, interface.mac, format_address(first.address), first.prefix_len)
                for one in interface.addresses6[:1]:
                    show_ipv6(document, format_address(one.address), one.prefix_len)
                return
