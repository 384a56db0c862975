"""One Exchange class for each API call that the proxy rewrites."""

from __future__ import annotations

import asyncio
import logging
from contextlib import ExitStack, suppress
from dataclasses import replace
from http import HTTPStatus
from typing import Final
from urllib.parse import unquote

from weave_cli.base.constants import PLUGIN_DRIVERS
from weave_cli.base.errors import DockerError, UsageError, WeaveError
from weave_cli.base.settings import DOCKER_SOCKET
from weave_cli.daemon.proxy_options import RewritingOptions
from weave_cli.daemon.tasks import in_thread
from weave_cli.engine.container_values import uses_other_namespace
from weave_cli.host.netlink.netns import is_in_our_namespace, read_interfaces
from weave_cli.proxy.http.exchange import (
    Exchange,
    Request,
    RequestRejectedError,
    Response,
    describe_with_hint,
)
from weave_cli.proxy.rewriting import documents
from weave_cli.proxy.rewriting.attacher import Attacher, AttachError
from weave_cli.proxy.rewriting.creation import (
    Creation,
    Naming,
    add_warnings,
    parse_platform,
    restore_host_config,
)
from weave_cli.proxy.rewriting.entrypoint import (
    has_wrapper,
    hide_wrapper,
    hide_wrapper_in_row,
    make_commit_config,
    show_network,
)
from weave_cli.proxy.rewriting.proxied import NONE, VARIABLE, Attachment, ProxiedContainer, Skipped, decide
from weave_cli.proxy.rewriting.queries import Queries

log = logging.getLogger(__name__)

#: How long `docker exec` and `inspect` wait for the network. By then the cause of a delay is known.
_EXEC_TIMEOUT_S: Final = 15.0

_SILENCE_HINT: Final = f"('-e {VARIABLE}={NONE}' silences this warning)"


class Create(Exchange):
    """POST /containers/create: prepares the container to be attached when it starts."""

    def __init__(self, queries: Queries, options: RewritingOptions, naming: Naming) -> None:
        self._queries = queries
        self._options = options
        self._naming = naming
        self._warnings: list[str] = []

    @property
    def buffers_response(self) -> bool:
        return bool(self._warnings)

    async def prepare(self, request: Request) -> Request:
        try:
            return await self._rewrite(request)
        except documents.InvalidDocumentError as error:
            log.info("forwarding a create request unchanged: %s", error)
            return request
        except UsageError as error:
            raise RequestRejectedError(describe_with_hint(error), status=HTTPStatus.BAD_REQUEST) from None
        except WeaveError as error:
            raise RequestRejectedError(describe_with_hint(error)) from None

    async def _rewrite(self, request: Request) -> Request:
        document = documents.read_document(request.body)
        platform = parse_platform(request.target.parameter("platform"))
        image = await self._queries.find_image(documents.get_text(document, "Image"), platform)
        if image is None:
            return request
        if platform is not None and image.architecture not in ("", platform.architecture):
            # Either Docker will reject the request, or it has both images and cannot inspect this one.
            self._warnings.append(
                f"this Docker version cannot inspect the image for {platform.architecture}, so the proxy does"
                " not attach the container to the weave network: use --net=weave, or Docker 28.1 or later"
            )
            return request
        name = request.target.parameter("name") or ""
        creation = Creation(document=document, name=name, image=image, warnings=self._warnings)
        decision = await self._decide(creation)
        if isinstance(decision, Skipped):
            log.info("not attaching a new container because %s", decision.reason)
            is_changed = creation.remove_wrapper()
        else:
            is_changed = creation.add_wrapper()
            if is_changed and self._options.wants_dns:
                resolver = await self._queries.find_resolver()
                if resolver is not None:
                    creation.use_resolver(resolver, self._naming)
        return replace(request, body=documents.write_document(document)) if is_changed else request

    async def _decide(self, creation: Creation) -> Attachment | Skipped:
        """Decide whether to attach a container that is being created.

        Also warns if the user may have expected something else. Raises UsageError.
        """
        mode = creation.network_mode
        text = documents.find_variable(creation.environment, VARIABLE)
        drivers = {} if text == NONE else await self._find_drivers(creation)
        for network, driver in drivers.items():
            if driver in PLUGIN_DRIVERS:
                self._warn(
                    f"network {network} is served by weave's network plugin: the proxy does not attach the"
                    f" container, and {VARIABLE} is ignored {_SILENCE_HINT}"
                )
                return Skipped(reason=f"the plugin connects it to network {network}")
        decision = decide(
            mode, creation.environment, wants_default_ipalloc=self._options.wants_default_ipalloc
        )
        if isinstance(decision, Skipped) and mode in drivers:
            self._warn(
                f"the container is on network {mode}, so the proxy does not attach it to the weave network:"
                f" add '-e {VARIABLE}=net:default', or use --net=weave {_SILENCE_HINT}"
            )
        elif text and text != NONE and uses_other_namespace(mode):
            self._warn(f"{VARIABLE} has no effect with --net={mode}: the container has no network of its own")
        return decision

    async def _find_drivers(self, creation: Creation) -> dict[str, str]:
        """The drivers of the container's networks, skipping networks that cannot be inspected."""
        drivers: dict[str, str] = {}
        for network in creation.networks:
            try:
                driver = await self._queries.find_driver(network)
            except DockerError as error:
                log.warning("cannot determine the driver of network %s: %s", network, error)
                continue
            if driver is not None:  # otherwise Docker reports the missing network
                drivers[network] = driver
        return drivers

    def _warn(self, text: str) -> None:
        log.warning("%s", text)
        self._warnings.append(text)

    async def finish(self, response: Response) -> Response:
        if response.status != HTTPStatus.CREATED:
            return response
        try:
            document = documents.read_document(response.body)
        except documents.InvalidDocumentError:
            return response
        add_warnings(document, self._warnings)
        return replace(response, body=documents.write_document(document) + b"\n")


class Commit(Exchange):
    """POST /commit: the image starts without the wrapper, which only containers of the proxy have."""

    def __init__(self, queries: Queries) -> None:
        self._queries = queries

    async def prepare(self, request: Request) -> Request:
        try:
            details = await self._queries.find_container(request.target.parameter("container") or "")
            if details is None or not has_wrapper(details):
                return request
            is_empty = request.body.strip() in (b"", b"null")
            sent = None if is_empty else documents.read_document(request.body)
            document = make_commit_config(sent, details)
        except documents.InvalidDocumentError as error:
            log.info("forwarding a commit request unchanged: %s", error)
            return request
        except WeaveError as error:
            raise RequestRejectedError(describe_with_hint(error)) from None
        headers = request.headers.with_header("Content-Type", "application/json")
        return replace(request, headers=headers, body=documents.write_document(document))


class Start(Exchange):
    """POST /containers/X/start and restart: the response is delayed until the container is attached."""

    def __init__(self, queries: Queries, options: RewritingOptions, attacher: Attacher, name: str) -> None:
        self._queries = queries
        self._options = options
        self._attacher = attacher
        self._name = unquote(name)
        self._container: ProxiedContainer | None = None
        self._before = 0
        self._uses_other_namespace = False
        self._stack = ExitStack()

    @property
    def buffers_response(self) -> bool:
        return self._container is not None

    async def prepare(self, request: Request) -> Request:
        with suppress(WeaveError):  # Docker reports the error itself
            self._container = await self._queries.find_proxied(self._name)
        if self._container is None:
            return request
        self._before = self._stack.enter_context(
            self._attacher.client_start(self._container, lambda: self.is_client_connected)
        )
        # Keep our changes if an old client sends a new configuration with the start.
        with suppress(documents.InvalidDocumentError):
            document = documents.read_document(request.body)
            resolver = await self._queries.find_resolver() if self._options.wants_dns else None
            mode = restore_host_config(document, self._container, resolver)
            if mode is not None:
                self._uses_other_namespace = uses_other_namespace(mode)
                return replace(request, body=documents.write_document(document))
        return request

    async def finish(self, response: Response) -> Response:
        if self._container is None or not 200 <= response.status < 300:
            return response
        try:
            await self._attacher.wait_attached(self._container.id, self._before)
        except AttachError as error:
            if self._uses_other_namespace and not error.is_exec_error:
                return response  # it did not have to wait, and has already exited
            raise RequestRejectedError(
                str(error), status=HTTPStatus.BAD_REQUEST if error.is_exec_error else 500
            ) from None
        return response

    async def close(self) -> None:
        self._stack.close()


class Exec(Exchange):
    """POST /containers/X/exec: the command waits for the network, like the container's program."""

    def __init__(
        self, queries: Queries, attacher: Attacher, name: str, *, timeout_s: float = _EXEC_TIMEOUT_S
    ) -> None:
        self._queries = queries
        self._attacher = attacher
        self._name = unquote(name)
        self._timeout_s = timeout_s

    async def prepare(self, request: Request) -> Request:
        container = None
        try:
            # If the container is busy, the request would wait just as long in Docker.
            container = await self._queries.find_proxied(self._name)
            if container is not None and container.pid:
                async with asyncio.timeout(self._timeout_s):
                    await self._attacher.wait_attached(container.id)
        except (WeaveError, AttachError):
            pass  # Docker reports that the container is not running
        except TimeoutError:
            raise RequestRejectedError(self._explain_timeout(container), status=HTTPStatus.CONFLICT) from None
        return request

    def _explain_timeout(self, container: ProxiedContainer | None) -> str:
        reason = None if container is None else self._attacher.find_last_error(container.id)
        return (
            f"container {self._name} is still waiting for the network{f': {reason}' if reason else '.'}"
            f" (to run a command in it anyway, use 'docker -H unix://{DOCKER_SOCKET} exec')"
        )


class Inspect(Exchange):
    """GET /containers/X/json with --rewrite-inspect: shows the weave address, hides the wrapper."""

    buffers_response = True

    def __init__(self, attacher: Attacher) -> None:
        self._attacher = attacher

    async def finish(self, response: Response) -> Response:
        if response.status != HTTPStatus.OK:
            return response
        try:
            document = documents.read_document(response.body)
            container_id = documents.get_text(document, "Id")
            if self._attacher.is_awaited(container_id):
                with suppress(AttachError, TimeoutError):
                    await asyncio.wait_for(self._attacher.wait_attached(container_id), _EXEC_TIMEOUT_S)
            pid = documents.get_object(document, "State").get("Pid") or 0
            if pid:
                await in_thread(lambda: _show_interface(document, int(pid)), "namespace")
            hide_wrapper(document)
        except (documents.InvalidDocumentError, WeaveError) as error:
            log.warning("cannot rewrite an inspect response: %s", error)
            return response
        return replace(response, body=documents.write_document(document) + b"\n")


class List(Exchange):
    """GET /containers/json with --rewrite-inspect: hides the entrypoint wrapper."""

    buffers_response = True

    async def finish(self, response: Response) -> Response:
        if response.status != HTTPStatus.OK:
            return response
        try:
            rows = documents.read_rows(response.body)
            for row in rows:
                hide_wrapper_in_row(row)
        except documents.InvalidDocumentError as error:
            log.warning("cannot rewrite a container list: %s", error)
            return response
        return replace(response, body=documents.write_document(rows) + b"\n")


def _show_interface(document: documents.Document, pid: int) -> None:
    """Add the container's first weave interface, if any."""
    with suppress(ProcessLookupError):
        for interface in () if is_in_our_namespace(pid) else read_interfaces(pid):
            if interface.is_guest and interface.addresses:
                cidr6 = next(iter(interface.addresses6), None)
                show_network(document, interface.mac, interface.addresses[0], cidr6)
                return
