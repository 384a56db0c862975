"""Two inquiry services, connected without a mesh."""

from __future__ import annotations

import asyncio
from collections.abc import Mapping, Sequence
from typing import Any

import pytest

from tests.fakes.inquiry_service import make_inquiry_service
from weave_cli.base.errors import HostError, RemoteProtocolError, UsageError
from weave_cli.base.peer_names import PeerName
from weave_cli.router.mesh.gossip import GossipData
from weave_cli.router.peers import inquiries
from weave_cli.router.peers.inquiries import InquiryService
from weave_cli.router.peers.inquiry_messages import InquiryRequest, InquiryResponse, encode_message

_US, _THEM, _GO, _GONE = PeerName(1), PeerName(2), PeerName(3), PeerName(4)


class FakeChannel:
    """Delivers unicasts to the other service in the event loop's next iteration."""

    def __init__(self, us: PeerName, services: dict[PeerName, InquiryService]) -> None:
        self._us, self._services = us, services
        self.sent = 0

    def unicast(self, destination: PeerName, data: bytes) -> bool:
        self.sent += 1
        if destination == _GONE:
            return False
        if service := self._services.get(destination):
            asyncio.get_running_loop().call_soon(service.on_unicast, self._us, data, 1000.0)
        return True

    def broadcast(self, data: GossipData) -> None: ...

    def gossip(self, data: GossipData) -> None: ...


async def _facts(_about: Sequence[str]) -> Mapping[str, Any]:
    return {"mtu": 1450}


async def _refusal(_about: Sequence[str]) -> Mapping[str, Any]:
    raise HostError("no bridge")


def make_services(
    *peers: PeerName, clock: float = 1000.0, ahead_s: float = 0.0
) -> tuple[InquiryService, InquiryService]:
    handlers = {"facts": _facts, "responder": _refusal}
    services: dict[PeerName, InquiryService] = {}
    for name, lead_s in ((_US, 0.0), (_THEM, ahead_s)):
        service = make_inquiry_service(handlers, peers, unix_time=clock + lead_s)
        service.channel = FakeChannel(name, services)
        services[name] = service
    return services[_US], services[_THEM]


def test_response_includes_the_clock_skew() -> None:
    us, _ = make_services(_THEM, ahead_s=30)
    assert asyncio.run(us.ask_all("facts")) == {_THEM: {"mtu": 1450, "time": 1030.0, "skewS": 30.0}}


def test_failure_of_a_handler_is_returned() -> None:
    us, _ = make_services(_THEM)
    responses = asyncio.run(us.ask_all("responder"))
    assert (responses[_THEM] or {})["problem"] == "no bridge"


def test_silent_and_unreachable_peers_are_listed(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(inquiries, "_RESPONSE_TIMEOUT_S", 0.05)
    us, _ = make_services(_THEM, _GO, _GONE)
    responses = asyncio.run(us.ask_all("facts"))
    assert [(name, response is None) for name, response in responses.items()] == [
        (_THEM, False),
        (_GO, True),
        (_GONE, True),
    ]


def test_unknown_topic_is_rejected() -> None:
    us, _ = make_services(_THEM)
    with pytest.raises(UsageError, match="password"):
        asyncio.run(us.ask_all("password"))
    response = asyncio.run(us.respond("password"))
    assert response == {"problem": "this router does not support the inquiry 'password'"}


def test_unsolicited_responses_are_ignored() -> None:
    us, _ = make_services(_THEM)
    us.on_unicast(_THEM, encode_message(InquiryResponse(number=7, content={"mtu": 1})), 1000.0)
    with pytest.raises(RemoteProtocolError):
        us.on_unicast(_THEM, b"garbage", 1000.0)


@pytest.mark.parametrize("time", [10**400, -1, 1e300, "noon", None])
def test_invalid_timestamp_yields_no_skew(time: Any, monkeypatch: pytest.MonkeyPatch) -> None:
    us, them = make_services(_THEM)

    async def handle_request(source: PeerName, request: Any) -> None:
        reply = InquiryResponse(number=request.number, content={"time": time})
        us.on_unicast(_THEM, encode_message(reply), 1000.0)

    monkeypatch.setattr(them, "_handle_request", handle_request)
    assert asyncio.run(us.ask_all("facts")) == {_THEM: {"time": time}}


def test_concurrent_requests_are_limited() -> None:
    async def flood() -> int:
        us, _ = make_services(_THEM)
        channel = FakeChannel(_US, {})
        us.channel = channel
        for number in range(100):
            us.on_unicast(_THEM, encode_message(InquiryRequest(number=number, want="facts")), 1000.0)
        await asyncio.sleep(0.01)
        first = channel.sent
        us.on_unicast(_THEM, encode_message(InquiryRequest(number=1, want="facts")), 1000.0)
        await asyncio.sleep(0.01)
        assert channel.sent == first + 1
        return first

    assert asyncio.run(flood()) == 8
