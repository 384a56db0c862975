"""The send queue of one connection.

Each channel has one merged gossip item, and one merged broadcast item per source. They are encoded at send
time, so several updates may leave as one. Unicasts and messages of unknown channels are sent unchanged and in
order.
"""

from __future__ import annotations

import functools
import logging
from collections import deque
from collections.abc import Callable, Container
from typing import Final

from weave_cli.base.peer_names import PeerName
from weave_cli.router.mesh.gossip import GossipData
from weave_cli.router.wire.messages import Gossip, Tag, encode_gossip

_log = logging.getLogger(__name__)


#: Maximum bytes of encoded messages queued for one neighbour: a few of the largest possible size.
_RAW_LIMIT: Final = 32 * 1024 * 1024
#: Memory per message in addition to its payload.
_RAW_OVERHEAD: Final = 200

#: The same message often goes to all neighbours.
_encode = functools.lru_cache(4)(encode_gossip)


class Outbox:
    """The queues of one connection. `on_pending` is called for the first item after each `take`."""

    def __init__(self, us: PeerName, on_pending: Callable[[], None]) -> None:
        self._us = us
        self._on_pending = on_pending
        self._notified = False
        #: Tag, payload, and the channel if the message is our own.
        self._raw: deque[tuple[int, bytes, str]] = deque()
        self._raw_bytes = 0
        self._dropped = 0
        #: The merged items by channel, then by tag and source.
        self._channels: dict[str, dict[tuple[int, PeerName], GossipData]] = {}

    def add_raw(self, tag: int, payload: bytes, channel: str = "") -> None:
        """Queue an encoded message, which is not merged. `channel` is empty if it is only relayed.

        If the neighbour stops reading, the newest messages are dropped to limit memory use.
        """
        if self._raw_bytes + len(payload) > _RAW_LIMIT:
            self._dropped += 1
            if self._dropped == 1:
                _log.warning("Send queue of a neighbour is full; dropping unicast and relayed messages")
            return
        self._raw.append((tag, payload, channel))
        self._raw_bytes += len(payload) + _RAW_OVERHEAD
        self._notify()

    def add_gossip(self, channel: str, data: GossipData) -> None:
        """Queue data for a GOSSIP message."""
        self._merge(channel, (Tag.GOSSIP, self._us), data)

    def add_broadcast(self, channel: str, source: PeerName, data: GossipData) -> None:
        """Queue data for a BROADCAST message from `source`."""
        self._merge(channel, (Tag.BROADCAST, source), data)

    def _merge(self, channel: str, key: tuple[int, PeerName], data: GossipData) -> None:
        items = self._channels.setdefault(channel, {})
        items[key] = items[key].merge(data) if key in items else data
        self._notify()

    def take(self, now: float, withheld: Container[str] = ()) -> list[tuple[int, bytes]]:
        """Remove and return the queued messages as (tag, payload). Those of `withheld` channels stay."""
        self._notified = False
        messages = [(tag, payload) for tag, payload, channel in self._raw if channel not in withheld]
        self._raw = deque(message for message in self._raw if message[2] in withheld)
        self._raw_bytes = sum(len(payload) + _RAW_OVERHEAD for _, payload, _ in self._raw)
        self._dropped = 0
        channels = {name: items for name, items in self._channels.items() if name not in withheld}
        self._channels = {name: items for name, items in self._channels.items() if name in withheld}
        for channel, items in channels.items():
            # A channel's gossip goes before its broadcasts.
            for (tag, source), data in sorted(items.items(), key=lambda item: item[0][0] != Tag.GOSSIP):
                for part in data.split():
                    messages.append((tag, _encode(Gossip(channel, source, part.encode(now)))))
        return messages

    def _notify(self) -> None:
        if not self._notified:
            self._notified = True
            self._on_pending()
