"""Tokens, and the request and response of `weave launch --join` in both directions."""

from __future__ import annotations

import base64
import json
import zlib
from contextlib import suppress
from dataclasses import asdict, replace

from weave_cli.base.errors import RemoteProtocolError, UsageError
from weave_cli.net.host_keys import HostKey, seal
from weave_cli.net.join_messages import (
    MAX_JOIN_RESPONSE,
    JoinRequest,
    frame_join_message,
    open_request,
    open_response,
    parse_join_message,
    seal_response,
)
from weave_cli.net.join_token import (
    JOIN_HEADER,
    MAX_JOIN_REQUEST,
    PREFIX,
    Dial,
    Token,
    format_token,
    parse_token,
)
from weave_cli.router.members.invitations import Invitations

_KEY = HostKey(bytes(32))
_TOKEN = Token(inviter=_KEY.public, secret=bytes(16), expires=9, addresses=("host1:1", "[2001:db8::1]:6783"))
_DIGITS = "abcdefghijklmnopqrstuvwxyz234567"


def seeds() -> list[bytes]:
    request = JoinRequest(
        secret="00" * 16, key=_KEY.public, nickname="host2", clock=1, expires=9, redeem=True
    )
    token = format_token(_TOKEN).encode()
    return [
        token,
        token[:50],
        bytes(52) + b"192.0.2.1:6783",
        json.dumps(asdict(request)).encode(),
        b"[" * 900,
        format_token(replace(_TOKEN, addresses=(), dial=Dial(6783, "[2001:db8::1]:7000"))).encode(),
        bytes(52) + b"dial 6783 server:7000",
        frame_join_message(b"busy"),
    ]


def _check_dialled(stream: bytes) -> None:
    """Parse the stream as the dialling router does, and as the waiting launch does."""
    for limit in (MAX_JOIN_REQUEST, MAX_JOIN_RESPONSE):
        with suppress(RemoteProtocolError):
            if (message := parse_join_message(stream, limit)) is not None:
                framed = JOIN_HEADER + frame_join_message(message)
                assert len(message) <= limit and stream.startswith(framed)
                assert parse_join_message(framed[:-1], limit) is None
                assert open_request(message, _KEY) is None
                assert open_response(message, b"", _KEY.public, _KEY) is None


def check(data: bytes) -> None:
    """The input is tried as it is, and with a valid header, checksum or encryption."""
    _check_dialled(data)
    _check_dialled(JOIN_HEADER + data)
    body = base64.b32encode(data + zlib.crc32(data).to_bytes(4, "big")).decode().rstrip("=")
    length = _DIGITS[len(body) // 32 % 32] + _DIGITS[len(body) % 32]
    for text in (data.decode("utf-8", "replace"), PREFIX + length + body):
        with suppress(UsageError):
            token = parse_token(text)
            assert parse_token(format_token(token)) == token
    assert open_request(data, _KEY) is None and open_response(data, b"", _KEY.public, _KEY) is None
    if request := open_request(seal(_KEY.public, data), _KEY):
        invitations = Invitations(())
        invitations.create(_TOKEN.secret, uses=1, expires=_TOKEN.expires, now=0.0)
        seal_response({"refusal": invitations.use(request, 0.0)}, data, _KEY, request.key)
