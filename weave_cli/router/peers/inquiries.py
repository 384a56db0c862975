"""Sends requests to other routers about themselves and their hosts, and answers theirs."""

from __future__ import annotations

import asyncio
import logging
import random
from collections.abc import Awaitable, Callable, Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from functools import partial
from typing import Any, Final

from weave_cli import __version__
from weave_cli.base.errors import UsageError, WeaveError
from weave_cli.base.names import PeerName, format_peer_name
from weave_cli.daemon.tasks import Tasks
from weave_cli.host.devices.bridge import read_bridge
from weave_cli.host.netlink.routes import list_routes
from weave_cli.net.addresses import Cidr
from weave_cli.router.mesh.gossip import Gossiper
from weave_cli.router.peers.inquiry_messages import Answer, Question, decode_message, encode_message

log = logging.getLogger(__name__)

#: How long peers may take to answer; Go routers never do.
_PATIENCE_S: Final = 3.0
#: Requests that are answered at the same time; more are ignored.
_MAX_AT_A_TIME: Final = 8

#: The year 9999 in Unix seconds: no clock is beyond it, and NaN and infinity fail the comparison.
_END_OF_TIME: Final = 253_402_300_800

Handler = Callable[[], Awaitable[Mapping[str, Any]]]
#: Answers a request that has arguments.
Lookup = Callable[[Sequence[str]], Awaitable[Mapping[str, Any]]]


@dataclass(slots=True)
class _Inquiry:
    waits_for: set[PeerName]
    asked_at: float
    done: asyncio.Event = field(default_factory=asyncio.Event)
    answers: dict[PeerName, dict[str, Any]] = field(default_factory=dict)


class InquiryService(Gossiper):
    """`handlers` and `lookups` map what is wanted to the function that answers."""

    def __init__(
        self,
        handlers: Mapping[str, Handler],
        list_peers: Callable[[], Iterable[PeerName]],
        clock: Callable[[], float],
        pump: Callable[[], None],
        *,
        lookups: Mapping[str, Lookup] | None = None,
    ) -> None:
        """list_peers: returns the peers that can be asked."""
        self._handlers = handlers
        self._lookups = lookups or {}
        self._list_peers = list_peers
        self._clock = clock
        self._pump = pump
        self._rng = random.SystemRandom()
        self._inquiries: dict[int, _Inquiry] = {}
        self._tasks = Tasks("cannot answer a peer's question")
        self._busy = 0

    async def ask_all(self, want: str, about: Sequence[str] = ()) -> dict[PeerName, dict[str, Any] | None]:
        """The answer of each peer with `skewS`, its clock minus ours; None from those that do not answer.

        Raises UsageError for an unknown request.
        """
        if want not in self._handlers and want not in self._lookups:
            raise UsageError(f"nobody can be asked for {want!r}")
        number = self._rng.randrange(1 << 52)
        data = encode_message(Question(number=number, want=want, about=tuple(about)))
        peers = list(self._list_peers())
        reached = {peer for peer in peers if self.channel.unicast(peer, data)}
        inquiry = _Inquiry(reached, self._clock())
        if reached:
            self._inquiries[number] = inquiry
            try:
                self._pump()
                await asyncio.wait_for(inquiry.done.wait(), _PATIENCE_S)
            except TimeoutError:
                pass
            finally:
                del self._inquiries[number]
        return {peer: inquiry.answers.get(peer) for peer in peers}

    async def tell(self, want: str, about: Sequence[str] = ()) -> Mapping[str, Any]:
        """Our own answer; `problem` if we cannot answer."""
        handler = partial(self._lookups[want], about) if want in self._lookups else self._handlers.get(want)
        if handler is None:
            return {"problem": f"this router knows nothing of {want!r}"}
        try:
            return await handler()
        except WeaveError as error:
            return {"problem": error.message}

    def on_unicast(self, source: PeerName, data: bytes, now: float) -> None:
        message = decode_message(data)
        if isinstance(message, Answer):
            self._on_answer(source, message, now)
        elif self._busy >= _MAX_AT_A_TIME:
            log.info("too many questions at a time: one of %s is not answered", format_peer_name(source))
        else:
            self._busy += 1
            self._tasks.begin(self._answer(source, message))

    def _on_answer(self, source: PeerName, answer: Answer, now: float) -> None:
        inquiry = self._inquiries.get(answer.number)
        if inquiry is None or source not in inquiry.waits_for:
            return
        content = dict(answer.content)
        theirs = content.get("time")
        content.pop("skewS", None)
        if isinstance(theirs, int | float) and 0 <= theirs < _END_OF_TIME:
            # assume that it was read half-way between request and answer
            content["skewS"] = float(theirs) - (inquiry.asked_at + now) / 2
        inquiry.answers[source] = content
        inquiry.waits_for.discard(source)
        if not inquiry.waits_for:
            inquiry.done.set()

    async def _answer(self, source: PeerName, question: Question) -> None:
        try:
            content = {**await self.tell(question.want, question.about), "time": self._clock()}
        finally:
            self._busy -= 1
        self.channel.unicast(source, encode_message(Answer(number=question.number, content=content)))
        self._pump()


#: Maximum number of routes.
_MAX_ROUTES: Final = 50


async def tell_facts(subnets: Collection[Cidr]) -> dict[str, Any]:
    """Version, MTU, and the host's routes that overlap with one of these."""
    return await asyncio.to_thread(_read, subnets)


def _read(subnets: Collection[Cidr]) -> dict[str, Any]:
    bridge = read_bridge()
    clashes = [
        {"route": str(route), "device": device}
        for route, device in list_routes()
        if any(route.network.overlaps(subnet.network) for subnet in subnets)
    ]
    return {
        "version": __version__,
        "mtu": None if bridge is None else bridge.mtu,
        "overlappingRoutes": clashes[:_MAX_ROUTES],
    }
