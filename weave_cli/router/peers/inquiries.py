"""Inquiries: requests to other routers about themselves and their hosts, and the responses to theirs.

They spare the operator a login on each host. The facts are rarely needed, so they are not gossiped.
"""

from __future__ import annotations

import asyncio
import logging
import random
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, Final

from weave_cli import __version__
from weave_cli.base.errors import UsageError, WeaveError
from weave_cli.base.json_values import Json
from weave_cli.base.peer_names import PeerName, format_peer_name
from weave_cli.daemon.tasks import Tasks, wait_for_event
from weave_cli.host.devices.bridge import read_bridge
from weave_cli.host.devices.bridge_addresses import list_bridge_addresses, list_bridge_macs
from weave_cli.host.netlink.links import kernel_errors
from weave_cli.host.netlink.routes import list_routes
from weave_cli.host.system.own_addresses import list_external_ipv4, list_external_ipv6
from weave_cli.net.addresses import Cidr
from weave_cli.router.context import InquiryHandler, RouterContext
from weave_cli.router.mesh.gossip import Gossiper
from weave_cli.router.peers.inquiry_messages import (
    InquiryRequest,
    InquiryResponse,
    decode_message,
    encode_message,
)
from weave_cli.router_api.report.duplicate_addresses import MAC_SEPARATOR, make_key, make_mac_key

log = logging.getLogger(__name__)

#: Go routers never respond.
_RESPONSE_TIMEOUT_S: Final = 3.0
#: Further requests are ignored.
_MAX_CONCURRENT_REQUESTS: Final = 8
#: Maximum numbers of addresses per family, and of routes, in a response.
_MAX_ADDRESSES: Final = 16
_MAX_ROUTES: Final = 50
#: The year 9999 in Unix seconds. NaN and infinity also fail a comparison with it.
_MAX_TIMESTAMP: Final = 253_402_300_800


@dataclass(slots=True)
class _Inquiry:
    pending: set[PeerName]
    sent_at: float
    done: asyncio.Event = field(default_factory=asyncio.Event)
    responses: dict[PeerName, dict[str, Any]] = field(default_factory=dict)


class InquiryService(Gossiper):
    """Sends inquiries to peers, and responds to theirs."""

    def __init__(self, context: RouterContext) -> None:
        #: The function that computes the response, by topic (`want`).
        self.handlers: dict[str, InquiryHandler] = {}
        self._node = context.node
        self._us = context.name
        self._clock = context.unix_time  # hosts compare it
        self._pump = context.pump.run
        self._rng = random.SystemRandom()
        self._inquiries: dict[int, _Inquiry] = {}
        self._tasks = Tasks("cannot respond to a peer's inquiry")
        self._active_requests = 0

    async def ask_all(
        self, want: str, about: Sequence[str] = (), only: Collection[PeerName] | None = None
    ) -> dict[PeerName, dict[str, Any] | None]:
        """Return each peer's response with `skewS` (its clock minus ours), or None if it did not respond.

        only: the peers to ask instead of all. Raises UsageError for an unknown topic.
        """
        if want not in self.handlers:
            raise UsageError(f"unknown inquiry {want!r}")
        number = self._rng.randrange(1 << 52)
        data = encode_message(InquiryRequest(number=number, want=want, about=tuple(about)))
        peers = self._list_others() if only is None else list(only)
        reached = {peer for peer in peers if self.channel.unicast(peer, data)}
        inquiry = _Inquiry(reached, self._clock())
        if reached:
            self._inquiries[number] = inquiry
            try:
                self._pump()
                await wait_for_event(inquiry.done, _RESPONSE_TIMEOUT_S)
            finally:
                del self._inquiries[number]
        return {peer: inquiry.responses.get(peer) for peer in peers}

    async def respond(self, want: str, about: Sequence[str] = ()) -> Mapping[str, Any]:
        """Compute this host's response to an inquiry. On failure it has only the key `problem`."""
        handler = self.handlers.get(want)
        if handler is None:
            return {"problem": f"this router does not support the inquiry {want!r}"}
        try:
            return await handler(about)
        except WeaveError as error:
            return {"problem": error.message}

    def on_unicast(self, source: PeerName, data: bytes, now: float) -> None:
        message = decode_message(data)
        if isinstance(message, InquiryResponse):
            self._on_response(source, message)
        elif self._active_requests >= _MAX_CONCURRENT_REQUESTS:
            log.info("too many concurrent inquiries: ignoring one from %s", format_peer_name(source))
        else:
            self._active_requests += 1
            self._tasks.start(self._handle_request(source, message))

    def _list_others(self) -> list[PeerName]:
        return [peer.name for peer in self._node.peers() if peer.name != self._us]

    def _on_response(self, source: PeerName, response: InquiryResponse) -> None:
        inquiry = self._inquiries.get(response.number)
        if inquiry is None or source not in inquiry.pending:
            return
        content = dict(response.content)
        peer_time = Json(content).get("time").read_or(Json.number, None)
        content.pop("skewS", None)
        if peer_time is not None and 0 <= peer_time < _MAX_TIMESTAMP:
            # Assume that the peer read its clock halfway between request and response.
            content["skewS"] = float(peer_time) - (inquiry.sent_at + self._clock()) / 2
        inquiry.responses[source] = content
        inquiry.pending.discard(source)
        if not inquiry.pending:
            inquiry.done.set()

    async def _handle_request(self, source: PeerName, request: InquiryRequest) -> None:
        try:
            content = {**await self.respond(request.want, request.about), "time": self._clock()}
        finally:
            self._active_requests -= 1
        self.channel.unicast(source, encode_message(InquiryResponse(number=request.number, content=content)))
        self._pump()


async def report_in_use(keys: Sequence[str]) -> dict[str, Any]:
    """Which of these addresses are in use on this host. Raises HostError."""
    with kernel_errors("list the addresses of containers"):
        entries = await asyncio.to_thread(list_bridge_addresses)
    in_use = {make_key(entry.bridge, entry.cidr.address) for entry in entries}
    if any(MAC_SEPARATOR in key for key in keys):
        in_use |= {
            make_mac_key(entry.bridge, entry.mac) for entry in await asyncio.to_thread(list_bridge_macs)
        }
    return {"inUse": sorted(in_use.intersection(keys))}


async def report_facts(subnets: Collection[Cidr], *, is_limited: bool) -> dict[str, Any]:
    """The version, the MTU, the host's addresses, and its routes that overlap any of these subnets.

    is_limited: whether the host has `--only-networks`.
    """
    return {**await asyncio.to_thread(_read_facts, subnets), "limited": is_limited}


def _read_facts(subnets: Collection[Cidr]) -> dict[str, Any]:
    bridge = read_bridge()
    overlapping = [
        {"route": str(route), "device": device}
        for route, device in list_routes()
        if any(route.network.overlaps(subnet.network) for subnet in subnets)
    ]
    return {
        "version": __version__,
        "mtu": None if bridge is None else bridge.mtu,
        "overlappingRoutes": overlapping[:_MAX_ROUTES],
        "addresses": [*list_external_ipv4()[:_MAX_ADDRESSES], *list_external_ipv6()[:_MAX_ADDRESSES]],
    }
