"""Messages of the gossip channel `weave-inquiry` (docs/protocol/mesh.md#inquiries).

Unicasts of JSON: `{"ask": 7, "want": "facts"}` and `{"answer": 7, "content": {...}}`. Go routers relay them
but never respond.
"""

from __future__ import annotations

import math
from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from typing import Any, Final

from weave_cli.base.errors import RemoteProtocolError
from weave_cli.base.json_values import Json, JsonError, JsonSyntaxError, encode_compact

CHANNEL: Final = "weave-inquiry"

#: Topics: facts about the host; starting the echo responder for a minute; the packets that it received.
FACTS: Final = "facts"
RESPONDER: Final = "responder"
SEEN: Final = "seen"
#: Takes the responder off shared networks.
RESPONDER_DONE: Final = "responder-done"

_MAX_BYTES: Final = 32_768
_NUMBERS: Final = range(1 << 53)


@dataclass(frozen=True, slots=True, kw_only=True)
class InquiryRequest:
    """A request. The sender chooses `number`, and the response repeats it."""

    number: int
    want: str
    about: tuple[str, ...] = ()
    """Arguments, for the requests that take any."""


@dataclass(frozen=True, slots=True, kw_only=True)
class InquiryResponse:
    """A response. `content` comes from another host: validate it before use."""

    number: int
    content: Mapping[str, Any] = field(default_factory=dict)


def encode_message(message: InquiryRequest | InquiryResponse) -> bytes:
    if isinstance(message, InquiryRequest):
        about = {"about": message.about} if message.about else {}
        return encode_compact({"ask": message.number, "want": message.want, **about})
    data = encode_compact({"answer": message.number, "content": dict(message.content)})
    if len(data) <= _MAX_BYTES:
        return data
    return encode_compact({"answer": message.number, "content": {"problem": "the response is too large"}})


def decode_message(data: bytes) -> InquiryRequest | InquiryResponse:
    """Decode an inquiry or its response.

    Raises RemoteProtocolError for a malformed message. A request with an unknown topic is valid.
    """
    if len(data) > _MAX_BYTES:
        raise RemoteProtocolError(f"inquiry is too large: {len(data)} bytes")
    try:
        message = Json.parse(data, read_float=_read_number)
        if request := message.read_or(_read_request, None):
            return replace(request, about=message.get("about", []).texts())
        number = message["answer"].integer(_NUMBERS)
        return InquiryResponse(number=number, content=message["content"].fields())
    except JsonSyntaxError:
        raise RemoteProtocolError("inquiry is not valid JSON") from None
    except JsonError:
        raise RemoteProtocolError("inquiry is neither a request nor a response") from None


def _read_request(message: Json) -> InquiryRequest:
    return InquiryRequest(number=message["ask"].integer(_NUMBERS), want=message["want"].text())


def _read_number(text: str) -> float:
    """Reject NaN and infinity, which Python accepts although they are not valid JSON."""
    number = float(text)
    if not math.isfinite(number):
        raise ValueError(text)
    return number
