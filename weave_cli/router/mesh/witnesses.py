"""Gossip channel `witness`: asks other peers whether they hear a silent neighbour. No I/O.

See docs/protocol/mesh.md#witnesses.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable
from typing import Final

from weave_cli.base.errors import RemoteProtocolError
from weave_cli.base.peer_names import PeerName
from weave_cli.router.mesh.gossip import Gossiper

CHANNEL: Final = "witness"

_ASK: Final = b"?"
_HEARD: Final = b"!"
_NAME_BYTES: Final = 6
_MAX_NAMES: Final = 256


class Witnesses(Gossiper):
    """`select_heard` returns those of the given peers that this host hears; `on_heard` gets the responses."""

    def __init__(
        self,
        select_heard: Callable[[set[PeerName]], Collection[PeerName]],
        on_heard: Callable[[PeerName, set[PeerName]], None],
    ) -> None:
        self._select_heard = select_heard
        self._on_heard = on_heard

    def ask(self, witness: PeerName, names: Iterable[PeerName]) -> None:
        self.channel.unicast(witness, _ASK + _pack(names))

    def on_unicast(self, source: PeerName, data: bytes, now: float) -> None:
        kind = data[:1]
        body = data[1:]
        if kind == _HEARD:
            self._on_heard(source, _unpack(body))
        elif kind == _ASK and (heard := self._select_heard(_unpack(body))):
            self.channel.unicast(source, _HEARD + _pack(heard))


def _pack(names: Iterable[PeerName]) -> bytes:
    return b"".join(name.to_bytes(_NAME_BYTES) for name in sorted(names)[:_MAX_NAMES])


def _unpack(data: bytes) -> set[PeerName]:
    if len(data) % _NAME_BYTES or len(data) > _MAX_NAMES * _NAME_BYTES:
        raise RemoteProtocolError(f"malformed message on channel {CHANNEL}")
    return {PeerName(int.from_bytes(data[at : at + _NAME_BYTES])) for at in range(0, len(data), _NAME_BYTES)}
