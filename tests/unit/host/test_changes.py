"""Reading the queued events of a socket."""

from __future__ import annotations

import socket

from weave_cli.host.changes import receive_pending


def test_events_beyond_the_limit_stay_queued() -> None:
    kernel, events = socket.socketpair(type=socket.SOCK_DGRAM | socket.SOCK_NONBLOCK)
    with kernel, events:
        for datagram in (b"a", b"b", b"c"):
            kernel.send(datagram)
        assert receive_pending(events, 2) == [b"a", b"b"]
        assert receive_pending(events) == [b"c"]
        assert receive_pending(events) == []
