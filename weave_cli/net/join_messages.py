"""The request of a host that joins, and the inviter's response (docs/protocol/members.md#joining)."""

from __future__ import annotations

import json
import re
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from enum import StrEnum
from typing import Any, Final

from weave_cli.base.errors import RemoteProtocolError
from weave_cli.base.json_values import Json, JsonError
from weave_cli.net.host_keys import KEY_PATTERN, SIGNATURE_SIZE, HostKey, is_signed_by, seal
from weave_cli.net.join_token import JOIN_HEADER

#: Responses without authentication: to too many requests, and to a request that is sealed to another key.
BUSY: Final = b"busy"
UNREADABLE: Final = b"unreadable"
MAX_JOIN_RESPONSE: Final = 10 << 20

_CONTEXT: Final = b"weave join response"
_KEY: Final = re.compile(KEY_PATTERN)


class Refusal(StrEnum):
    CLOCK = "clock"
    EXPIRED = "expired"
    USED = "used"
    UNKNOWN = "unknown"
    REVOKED = "revoked"
    """The inviter is no longer a member."""
    NOT_MEMBER = "not-member"
    """The request has the key of a former member."""


@dataclass(frozen=True, slots=True, kw_only=True)
class JoinRequest:
    """A new host's request to its inviter.

    secret: the token's secret, in hex. key: the new host's public key. redeem: if False, only ask for the
    options.
    """

    secret: str = field(repr=False)
    key: str
    nickname: str
    clock: int
    expires: int
    redeem: bool


def frame_join_message(message: bytes) -> bytes:
    return len(message).to_bytes(4, "big") + message


def parse_join_message(stream: bytes | bytearray, limit: int) -> bytes | None:
    """Return the message that either side of a dialled join has sent; None while it is incomplete.

    stream: all bytes received so far, including the header. Raises RemoteProtocolError.
    """
    start = len(JOIN_HEADER) + 4
    if len(stream) >= len(JOIN_HEADER) and not stream.startswith(JOIN_HEADER):
        raise RemoteProtocolError("another program uses that port")
    if len(stream) < start:
        return None
    size = int.from_bytes(stream[len(JOIN_HEADER) : start], "big")
    if size > limit:
        raise RemoteProtocolError(f"the join message exceeds the limit of {limit} bytes")
    return bytes(stream[start : start + size]) if len(stream) >= start + size else None


def seal_request(request: JoinRequest, inviter: str) -> bytes:
    fields = {
        "secret": request.secret,
        "key": request.key,
        "nickname": request.nickname,
        "clock": request.clock,
        "expires": request.expires,
        "redeem": request.redeem,
    }
    return seal(inviter, json.dumps(fields).encode())


def open_request(sealed: bytes, inviter: HostKey) -> JoinRequest | None:
    """Decrypt and parse a join request; None if it is malformed or meant for another host."""
    try:
        message = Json.parse(inviter.unseal(sealed) or b"")
        request = JoinRequest(
            secret=message["secret"].text(),
            key=message["key"].text(pattern=_KEY),
            nickname=message["nickname"].text(),
            clock=message["clock"].integer(range(1 << 40)),
            expires=message["expires"].integer(),
            redeem=message["redeem"].boolean(),
        )
    except ValueError:
        return None
    return request if request.secret.isascii() else None


def seal_response(response: Mapping[str, Any], sealed_request: bytes, inviter: HostKey, key: str) -> bytes:
    """Sign the response to a join request, and encrypt it for the new host.

    The signature covers the request, so that a response cannot be replayed.
    """
    body = json.dumps(response).encode()
    return seal(key, inviter.sign(_CONTEXT + sealed_request + body) + body)


def open_response(sealed: bytes, sealed_request: bytes, inviter: str, key: HostKey) -> dict[str, Any] | None:
    """Decrypt the response to a join request; None unless the inviter signed it for this request."""
    message = key.unseal(sealed) or b""
    signature = message[:SIGNATURE_SIZE]
    body = message[SIGNATURE_SIZE:]
    if not is_signed_by(inviter, _CONTEXT + sealed_request + body, signature):
        return None
    with suppress(JsonError):
        return Json.parse(body).fields()
    return None
