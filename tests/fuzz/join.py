"""Tokens, and the request and response of `weave launch --join`."""

from __future__ import annotations

import base64
import json
import zlib
from contextlib import suppress
from dataclasses import asdict

from weave_cli.base.errors import UsageError
from weave_cli.net.host_keys import HostKey, seal
from weave_cli.net.join_messages import JoinRequest, open_request, open_response, seal_response
from weave_cli.net.join_token import PREFIX, Token, format_token, parse_token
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
    ]


def check(data: bytes) -> None:
    """The input is tried as it is, and with a valid checksum or encryption."""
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
