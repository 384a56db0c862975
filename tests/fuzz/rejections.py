"""Broadcasts on the gossip channel `rejections`."""

from __future__ import annotations

import json

from weave_cli.base.errors import RemoteProtocolError
from weave_cli.base.peer_names import PeerName
from weave_cli.router.mesh.rejections import Rejections

_SENDER = PeerName(2)


def seeds() -> list[bytes]:
    lists: tuple[dict[str, object], ...] = (
        {},
        {"7a:00:00:00:00:03": {"code": "clock-skew", "message": "clock skew", "skew": 7200}},
        {"::4": {"code": "unknown", "message": "\x1b[2J\ud800" * 200, "skew": None}},
        {"::5": {"code": "", "message": "", "skew": None, "meshes": [[2, "in-use"], [0, ""], False]}},
        {"7a:00:00:00:00:03": 1},
        {"host3": "clock skew"},
    )
    return [*(json.dumps({"peers": peers}).encode() for peers in lists), b"[" * 900, b"\xff\xfe{"]


def check(data: bytes) -> None:
    """A message is refused, or it is relayed with the same meaning."""
    first, second = Rejections(lambda _: False), Rejections(lambda _: False)
    try:
        message = first.on_broadcast(_SENDER, data, 0.0)
    except RemoteProtocolError:
        assert not first.current(0.0)
        return
    assert message is not None
    second.on_broadcast(_SENDER, message.encode(0.0), 0.0)
    assert second.current(0.0) == first.current(0.0)
