"""Messages on the gossip channel `mtu`."""

from __future__ import annotations

import json

from weave_cli.base.errors import RemoteProtocolError
from weave_cli.router.datapath.mtu.channel import MtuChannel


def seeds() -> list[bytes]:
    host = {"uid": 7, "version": 1, "limit": 1400, "mtu": 1400, "is_explicit": True, "kept": 0}
    changes = ({}, {"uid": 1}, {"uid": []}, {"limit": 1 << 16}, {"mtu": 1.5}, {"has_ipv6": "\ud800"})
    messages = [{"hosts": [host | change]} for change in changes] + [{"hosts": [[]]}]
    return [*(json.dumps(message).encode() for message in messages), b"[" * 900, b"\xff\xfe{"]


def check(data: bytes) -> None:
    """A message is refused, or it is passed on with the same meaning, and only once."""
    first, second = (MtuChannel(uid, set, lambda: None) for uid in (1, 2**64))
    try:
        update = first.on_gossip(data, 0.0)
    except RemoteProtocolError:
        return
    assert first.on_gossip(data, 0.0) is None
    if update is not None:
        assert second.on_gossip(update.encode(0.0), 0.0) == update
