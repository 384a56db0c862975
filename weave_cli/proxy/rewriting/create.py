"""POST /containers/create: the container is attached when it starts, if it is to be."""

from __future__ import annotations

import logging
from dataclasses import replace
from typing import Final

from weave_cli.base.errors import DockerError, UsageError, WeaveError
from weave_cli.base.names import GLOBAL_DRIVER, MESH_DRIVER
from weave_cli.proxy.http.exchange import Answer, Exchange, Refusal, Request, describe
from weave_cli.proxy.options import RewritingOptions
from weave_cli.proxy.rewriting import documents
from weave_cli.proxy.rewriting.creation import Creation, Naming, add_warnings
from weave_cli.proxy.rewriting.engine import Engine
from weave_cli.proxy.rewriting.platforms import parse_platform
from weave_cli.proxy.rewriting.proxied import NONE, VARIABLE, LeftAlone, Member, decide, uses_other_namespace

log = logging.getLogger(__name__)

_CREATED: Final = 201
_BAD_REQUEST: Final = 400
_OURS: Final = frozenset({MESH_DRIVER, GLOBAL_DRIVER})
_IS_MEANT: Final = f"('-e {VARIABLE}={NONE}' says that this is meant)"


class Create(Exchange):
    """POST /containers/create"""

    def __init__(self, engine: Engine, options: RewritingOptions, naming: Naming) -> None:
        self._engine = engine
        self._options = options
        self._naming = naming
        self._warnings: list[str] = []

    @property
    def holds_answer(self) -> bool:
        return bool(self._warnings)

    async def prepare(self, request: Request) -> Request:
        try:
            return await self._rewrite(request)
        except documents.Unreadable as error:
            log.info("leaving a new container to Docker: %s", error)
            return request
        except UsageError as error:
            raise Refusal(describe(error), status=_BAD_REQUEST) from None
        except WeaveError as error:
            raise Refusal(describe(error)) from None

    async def _rewrite(self, request: Request) -> Request:
        document = documents.read_document(request.body)
        platform = parse_platform(request.target.parameter("platform"))
        image = await self._engine.find_image(documents.get_text(document, "Image"), platform)
        if image is None:
            return request
        if platform is not None and image.architecture not in ("", platform.architecture):
            # Either Docker refuses, or it has the image for both and cannot tell of this one.
            self._warnings.append(
                f"this Docker does not tell how the image starts on {platform.architecture}, so the proxy"
                " does not put the container on the weave network: use --net=weave, or Docker 28.1 or later"
            )
            return request
        name = request.target.parameter("name") or ""
        creation = Creation(document=document, name=name, image=image, warnings=self._warnings)
        decision = await self._decide(creation)
        if isinstance(decision, LeftAlone):
            log.info("leaving a new container alone because %s", decision.reason)
            is_changed = creation.remove_wrapper()
        else:
            is_changed = creation.add_wrapper()
            if is_changed and self._options.wants_dns:
                resolver = await self._engine.find_resolver()
                if resolver is not None:
                    creation.use_resolver(resolver, self._naming)
        return replace(request, body=documents.write_document(document)) if is_changed else request

    async def _decide(self, creation: Creation) -> Member | LeftAlone:
        """Also warns if the user may have expected something else. Raises UsageError."""
        mode = creation.network_mode
        text = documents.find_variable(creation.environment, VARIABLE)
        drivers = {} if text == NONE else await self._find_drivers(creation)
        for network, driver in drivers.items():
            if driver in _OURS:
                self._warn(
                    f"network {network} is served by weave's network plugin: the proxy leaves the container"
                    f" to it, and {VARIABLE} does not count {_IS_MEANT}"
                )
                return LeftAlone(reason=f"the plugin puts it on network {network}")
        decision = decide(
            mode, creation.environment, wants_default_ipalloc=self._options.wants_default_ipalloc
        )
        if isinstance(decision, LeftAlone) and mode in drivers:
            self._warn(
                f"the container is on network {mode}, so the proxy does not put it on the weave network: add"
                f" '-e {VARIABLE}=net:default', or use --net=weave {_IS_MEANT}"
            )
        elif text and text != NONE and uses_other_namespace(mode):
            self._warn(f"{VARIABLE} has no effect with --net={mode}: the container has no network of its own")
        return decision

    async def _find_drivers(self, creation: Creation) -> dict[str, str]:
        """The drivers of its networks, as far as Docker tells."""
        found: dict[str, str] = {}
        for network in creation.networks:
            try:
                driver = await self._engine.find_driver(network)
            except DockerError as error:
                log.warning("cannot look whose network %s is: %s", network, error)
                continue
            if driver is not None:  # else Docker answers with an error
                found[network] = driver
        return found

    def _warn(self, text: str) -> None:
        log.warning("%s", text)
        self._warnings.append(text)

    async def conclude(self, answer: Answer) -> Answer:
        if answer.status != _CREATED:
            return answer
        try:
            document = documents.read_document(answer.body)
        except documents.Unreadable:
            return answer
        add_warnings(document, self._warnings)
        return replace(answer, body=documents.write_document(document) + b"\n")
