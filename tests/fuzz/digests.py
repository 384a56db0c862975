"""Messages of the gossip channel `digests`, with the digests of names in them."""

from __future__ import annotations

from typing import Final

from tests.fuzz.names import make_registry
from weave_cli.base.errors import RemoteProtocolError
from weave_cli.router.dns.registry.gossip import decode_digest, encode_digest
from weave_cli.router.dns.registry.registry import CHANNEL
from weave_cli.router.mesh.digests import DigestMessage, decode_message, encode_message

_NOW: Final = 1_700_000_000


def seeds() -> list[bytes]:
    digests = [b"", b"x", make_registry().make_digest(_NOW) or b""]
    digests += [encode_digest(time, [bytes(size)]) for time in (_NOW, -1) for size in (0, 31, 32, 64)]
    return [encode_message(DigestMessage(CHANNEL, digest)) for digest in digests]


def check(data: bytes) -> None:
    """A new registry knows only the digest of its own state."""
    registry = make_registry()
    try:
        message = decode_message(data)
        assert decode_message(encode_message(message)) == message
        is_known = registry.knows_digest(message.digest, _NOW)
    except RemoteProtocolError:
        return
    _, ours = decode_digest(registry.make_digest(_NOW) or b"")
    assert is_known == (set(decode_digest(message.digest)[1]) == set(ours))
