"""`weave-inquiry` messages, sent to a service with a pending request. Its result must be valid JSON."""

from __future__ import annotations

import asyncio
import atexit
import json
import random
from collections.abc import Mapping
from typing import Any

from tests.fakes.inquiry_service import make_inquiry_service
from weave_cli.base.errors import RemoteProtocolError
from weave_cli.base.peer_names import PeerName
from weave_cli.router.peers.inquiries import InquiryService
from weave_cli.router.peers.inquiry_messages import (
    FACTS,
    InquiryRequest,
    InquiryResponse,
    decode_message,
    encode_message,
)

_THEM = PeerName(2)
_NUMBER = 42

_loop = asyncio.new_event_loop()
atexit.register(_loop.close)


class _FixedRandom(random.SystemRandom):
    """Always returns the request number that the seeds respond to."""

    def randrange(self, *_: Any) -> int:
        return _NUMBER


class _Channel:
    """Records unicasts, and always reports the peer as reachable."""

    def __init__(self) -> None:
        self.sent: list[bytes] = []

    def unicast(self, destination: PeerName, data: bytes) -> bool:
        self.sent.append(data)
        return True

    def broadcast(self, data: Any) -> None:
        raise AssertionError("unexpected broadcast")

    def gossip(self, data: Any) -> None:
        raise AssertionError("there is no state to gossip")


def seeds() -> list[bytes]:
    contents: list[dict[str, Any]] = [
        {},
        {"time": 1_450_000_000.5, "skewS": 3},
        {"time": "noon", "kernel": {"release": "6.1"}},
        {"time": True, "problem": "none"},
    ]
    raw = [b'{"answer": 42, "content": {"time": %s}}' % value for value in (b"1e999", b"NaN", b"9" * 400)]
    raw.append(b'{"answer": 42, "content": {"kernel": [Infinity]}}')
    return [
        *(encode_message(InquiryRequest(number=7, want=want)) for want in (FACTS, "unheard-of", "")),
        *(encode_message(InquiryResponse(number=_NUMBER, content=value)) for value in contents),
        encode_message(InquiryResponse(number=9)),
        *raw,
        b"[" * 900,
    ]


def check(data: bytes) -> None:
    _loop.run_until_complete(_check(data))


async def _check(data: bytes) -> None:
    channel = _Channel()
    service = make_inquiry_service({FACTS: _facts}, [_THEM], unix_time=1_450_000_000.0)
    service.channel = channel
    service._rng = _FixedRandom()
    pending = asyncio.ensure_future(service.ask_all(FACTS))
    await asyncio.sleep(0)
    try:
        service.on_unicast(_THEM, data, 1_450_000_001.0)
        message = decode_message(data)
        await _check_reaction(service, channel, pending, message)
    except RemoteProtocolError:
        return
    finally:
        pending.cancel()
        await asyncio.wait((pending,))


async def _check_reaction(
    service: InquiryService,
    channel: _Channel,
    pending: asyncio.Future[Any],
    message: InquiryRequest | InquiryResponse,
) -> None:
    assert decode_message(encode_message(message)).number == message.number
    await service._tasks.wait()
    if isinstance(message, InquiryRequest):
        (response,) = channel.sent[1:]
        assert decode_message(response).number == message.number
    elif message.number == _NUMBER:
        result = (await pending)[_THEM]
        assert result is not None
        assert isinstance(result.get("skewS", 0.0), float) and json.dumps(result, allow_nan=False)


async def _facts(_about: object) -> Mapping[str, Any]:
    return {"kernel": "6.1"}
