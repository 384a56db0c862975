"""The token that `weave invite` prints (docs/protocol/members.md#tokens). It never appears in a message."""

from __future__ import annotations

import base64
import re
import struct
import zlib
from contextlib import suppress
from dataclasses import dataclass, field
from itertools import dropwhile
from typing import Final, NamedTuple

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
_DIAL: Final = re.compile(r"dial ([0-9]{1,5}) (\S+)")
_COPY_AGAIN: Final = "copy the whole line that 'weave invite' printed"


class Dial(NamedTuple):
    """The mesh port on which the new host waits, and the `host:port` at which the inviter dials it."""

    port: int
    address: str


@dataclass(frozen=True, slots=True, kw_only=True)
class Token:
    """The content of a join token.

    inviter: its public key. expires: Unix time, by the inviter's clock. addresses: each is `host:port`.
    A token of `weave invite --dial` has `dial` instead of addresses.
    """

    inviter: str
    secret: bytes = field(repr=False)
    expires: int
    addresses: tuple[str, ...]
    dial: Dial | None = None


def format_token(token: Token) -> str:
    """Encode a join token as text. Raises UsageError if the addresses do not fit."""
    data = _FIELDS.pack(bytes.fromhex(token.inviter), token.secret, token.expires)
    words = ("dial", str(token.dial.port), token.dial.address) if token.dial else token.addresses
    data += " ".join(words).encode()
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
    if "--only-networks" in rest:
        raise UsageError(
            "the token is followed by --only-networks",
            hint="Give only the token, and add that option to the command.",
            code=Code.BAD_TOKEN,
        )
    length = rest[:2]
    body = rest[2:]
    with suppress(ValueError, struct.error, UsageError):
        data = base64.b32decode(body.upper() + "=" * (-len(body) % 8))[:-4]
        inviter, secret, expires = _FIELDS.unpack_from(data)
        addresses, dial = _parse_addresses(data[_FIELDS.size :].decode())
        token = Token(inviter=inviter.hex(), secret=secret, expires=expires, addresses=addresses, dial=dial)
        if format_token(token) == PREFIX + rest:
            return token
    if len(length) < 2 or len(body) < _ALPHABET.find(length[0]) * 32 + _ALPHABET.find(length[1]):
        raise UsageError(f"the token is truncated; {_COPY_AGAIN}", code=Code.TOKEN_TRUNCATED)
    raise UsageError(f"the token is mistyped; {_COPY_AGAIN}", code=Code.BAD_TOKEN)


def _parse_addresses(text: str) -> tuple[tuple[str, ...], Dial | None]:
    """Parse the last field of a token. Raises ValueError or UsageError."""
    if match := _DIAL.fullmatch(text):
        _parse_port(split_target(match[2])[1])
        return (), Dial(_parse_port(match[1]), match[2])
    addresses = tuple(text.split(" "))
    for address in addresses:
        _parse_port(split_target(address)[1])
    return addresses, None


def _parse_port(text: str | None) -> int:
    if not 0 < (port := int(text or "")) < 1 << 16:
        raise ValueError(text)
    return port
