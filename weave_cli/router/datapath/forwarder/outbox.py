"""Queues messages to the router, which may be busy; the queue is bounded."""

from __future__ import annotations

import socket
from collections import deque
from typing import Final

from weave_cli.router.datapath.forwarder.message_codec import encode_message
from weave_cli.router.datapath.forwarder.messages import MacForgotten, MacLearned, ToRouter

#: Heartbeats, path MTUs and questions. They are repeated later, so losing some is harmless.
_MAX_WAITING: Final = 1000


class Outbox:
    """Sends in order. Only the last message about a MAC address is kept, so these are bounded as well.

    The same address in two isolated networks counts as two.
    """

    def __init__(self, control: socket.socket) -> None:
        self._control = control
        self._waiting: deque[bytes] = deque(maxlen=_MAX_WAITING)
        self._macs: dict[tuple[int, bytes], bytes] = {}

    def put(self, message: ToRouter) -> None:
        packet = encode_message(message)
        if isinstance(message, MacLearned | MacForgotten):
            self._macs[message.vni, message.mac] = packet
        else:
            self._waiting.append(packet)

    def flush(self) -> bool:
        """Send what can be sent now; False if the router has to read first. Raises OSError when it is
        gone.
        """
        try:
            while self._waiting:
                self._control.send(self._waiting[0])
                self._waiting.popleft()
            while self._macs:
                key = next(iter(self._macs))
                self._control.send(self._macs[key])
                del self._macs[key]
        except BlockingIOError:
            return False
        return True
