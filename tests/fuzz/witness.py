"""Messages of the gossip channel `witness`."""

from __future__ import annotations

from contextlib import suppress
from types import SimpleNamespace
from typing import Any, cast

from weave_cli.base.errors import RemoteProtocolError
from weave_cli.base.peer_names import PeerName
from weave_cli.router.mesh.witnesses import Witnesses


def seeds() -> list[bytes]:
    return [kind + bytes(range(size)) for kind in (b"?", b"!", b"x") for size in (0, 5, 12)]


def check(data: bytes) -> None:
    """A response is valid, is no larger than its request, and causes no further one."""
    sent: list[bytes] = []
    witnesses = Witnesses(list, lambda witness, names: None)
    witnesses.channel = cast(Any, SimpleNamespace(unicast=lambda peer, message: sent.append(message)))
    with suppress(RemoteProtocolError):
        witnesses.on_unicast(PeerName(2), data, 0.0)
    if sent:
        witnesses.on_unicast(PeerName(2), sent[0], 0.0)
        assert len(sent) == 1 and len(sent[0]) <= len(data)
