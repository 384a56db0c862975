"""The token that `weave invite` prints (docs/protocol/members.md#tokens). It never appears in a message."""

from __future__ import annotations

import base64
import re
import struct
import zlib
from contextlib import suppress
from dataclasses import dataclass, field
from itertools import dropwhile
from typing import Final

from weave_cli.base.error_codes import Code
from weave_cli.base.errors import UsageError
from weave_cli.net.addresses import split_target

PREFIX: Final = "weave1_"
SECRET_SIZE: Final = 16
#: Starts a join request on the mesh port, in place of the protocol header.
JOIN_HEADER: Final = b"wjoin\x01\x01"
MAX_JOIN_REQUEST: Final = 2048

_ALPHABET: Final = "abcdefghijklmnopqrstuvwxyz234567"
_FIELDS: Final = struct.Struct(f">32s{SECRET_SIZE}sI")
#: Two digits of the alphabet give the length.
_MAX_LENGTH: Final = len(_ALPHABET) ** 2 - 1
#: What terminals, editors and mail programs insert, including the extra bytes of UTF-16.
_NOISE: Final = re.compile(r"[\s\\>\0\xad\u200b\ufeff\ufffd]")
_COPY_AGAIN: Final = "copy the whole line that 'weave invite' printed"


@dataclass(frozen=True, slots=True, kw_only=True)
class Token:
    """The content of a join token.

    inviter: its public key. expires: Unix time, by the inviter's clock. addresses: each is `host:port`.
    """

    inviter: str
    secret: bytes = field(repr=False)
    expires: int
    addresses: tuple[str, ...]


def format_token(token: Token) -> str:
    """Encode a join token as text. Raises UsageError if the addresses do not fit."""
    data = _FIELDS.pack(bytes.fromhex(token.inviter), token.secret, token.expires)
    data += " ".join(token.addresses).encode()
    body = base64.b32encode(data + zlib.crc32(data).to_bytes(4, "big")).decode().rstrip("=").lower()
    if len(body) > _MAX_LENGTH:
        raise UsageError("the addresses are too long for a token")
    return f"{PREFIX}{_ALPHABET[len(body) // 32]}{_ALPHABET[len(body) % 32]}{body}"


def parse_token(pasted: str) -> Token:
    """Accept a token, or the whole line of `weave invite`, however it was wrapped. Raises UsageError."""
    # Skip comment lines before the token. After it, a comment may be wrapped over several lines.
    lines = dropwhile(lambda line: _NOISE.sub("", line)[:1] in ("", "#"), pasted.splitlines())
    text = _NOISE.sub("", "".join(lines).partition("#")[0]).lower().rstrip("=\"'`.,;")
    _, prefix, rest = text.partition(PREFIX)
    if not prefix:
        raise UsageError(f"not a token: it must start with {PREFIX}; {_COPY_AGAIN}", code=Code.BAD_TOKEN)
    length = rest[:2]
    body = rest[2:]
    with suppress(ValueError, struct.error, UsageError):
        data = base64.b32decode(body.upper() + "=" * (-len(body) % 8))[:-4]
        inviter, secret, expires = _FIELDS.unpack_from(data)
        addresses = tuple(data[_FIELDS.size :].decode().split(" "))
        token = Token(inviter=inviter.hex(), secret=secret, expires=expires, addresses=addresses)
        ports = (split_target(address)[1] or "" for address in addresses)
        if format_token(token) == PREFIX + rest and all(0 < int(port) < 1 << 16 for port in ports):
            return token
    if len(length) < 2 or len(body) < _ALPHABET.find(length[0]) * 32 + _ALPHABET.find(length[1]):
        raise UsageError(f"the token is truncated; {_COPY_AGAIN}", code=Code.TOKEN_TRUNCATED)
    raise UsageError(f"the token is mistyped; {_COPY_AGAIN}", code=Code.BAD_TOKEN)
