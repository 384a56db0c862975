"""Gossip channel `ipv6`: informs all hosts that some of them are connected over IPv6.

Only then do hosts add their IPv6 VXLAN devices, and dial IPv6 addresses when IPv4 fails.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from weave_cli.base.peer_names import PeerName
from weave_cli.router.mesh.gossip import Gossiper, Latest

CHANNEL: Final = "ipv6"

_IN_USE: Final = b"\x01"
_NOTICE: Final = Latest({0: _IN_USE})


class Ipv6Notice(Gossiper):
    """The gossip channel that announces that some hosts are connected by IPv6.

    `is_in_use` is never cleared, because those releases could not follow.
    """

    def __init__(self, *, is_in_use: bool, on_first_use: Callable[[], None]) -> None:
        self.is_in_use = is_in_use
        self._on_first_use = on_first_use

    def announce(self) -> None:
        """Broadcast that this host has an IPv6 connection."""
        if update := self._learn(_IN_USE):
            self.channel.broadcast(update)

    def on_broadcast(self, source: PeerName, data: bytes, now: float) -> Latest | None:
        return self._learn(data)

    def on_gossip(self, data: bytes, now: float) -> Latest | None:
        return self._learn(data)

    def complete_state(self, now: float) -> Latest | None:
        return _NOTICE if self.is_in_use else None

    def _learn(self, data: bytes) -> Latest | None:
        """Apply a received notice, and return it if it was new.

        Bytes after the first are reserved for later versions.
        """
        if self.is_in_use or not data.startswith(_IN_USE):
            return None
        self.is_in_use = True
        self._on_first_use()
        return _NOTICE
