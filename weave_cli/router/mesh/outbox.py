"""Queues what waits to be sent over one connection.

Each channel has one merged gossip item, and one merged broadcast item per source. They are encoded when they
are sent, so several updates may leave as one. Unicasts and messages of unknown channels stay as they are, in
order.
"""

from __future__ import annotations

import functools
import logging
from collections import deque
from collections.abc import Callable
from typing import Final

from weave_cli.base.names import PeerName
from weave_cli.router.mesh.gossip import GossipData
from weave_cli.router.wire.messages import Gossip, Tag, encode_gossip

_log = logging.getLogger(__name__)


#: Most bytes of finished messages that wait for one neighbour: a few of the largest possible ones.
_RAW_LIMIT: Final = 32 * 1024 * 1024
#: Memory that a message takes besides its payload.
_RAW_OVERHEAD: Final = 200

#: The same message often goes to all neighbours.
_encode = functools.lru_cache(4)(encode_gossip)


class _ChannelQueue:
    """The merged items of one channel."""

    def __init__(self) -> None:
        self.gossip: GossipData | None = None
        self.broadcasts: dict[PeerName, GossipData] = {}


class Outbox:
    """The queues of one connection.

    `on_pending` is called when the first item is queued, and again only after a `take`.
    """

    def __init__(self, us: PeerName, on_pending: Callable[[], None]) -> None:
        self._us = us
        self._on_pending = on_pending
        self._notified = False
        self._raw: deque[tuple[int, bytes]] = deque()
        self._raw_bytes = 0
        self.dropped = 0
        self._channels: dict[str, _ChannelQueue] = {}

    def add_raw(self, tag: int, payload: bytes) -> None:
        """Queue a finished message, which is neither merged nor reordered.

        If the neighbour reads nothing for long, the newest messages are dropped to limit memory.
        """
        if self._raw_bytes + len(payload) > _RAW_LIMIT:
            self.dropped += 1
            if self.dropped == 1:
                _log.warning("A neighbour takes no messages: dropping those of others for it")
            return
        self._raw.append((tag, payload))
        self._raw_bytes += len(payload) + _RAW_OVERHEAD
        self._notify()

    def add_gossip(self, channel: str, data: GossipData) -> None:
        """Queue data for the neighbour itself (tag 4)."""
        waiting = self._channels.setdefault(channel, _ChannelQueue())
        waiting.gossip = data if waiting.gossip is None else waiting.gossip.merge(data)
        self._notify()

    def add_broadcast(self, channel: str, source: PeerName, data: GossipData) -> None:
        """Queue data that `source` broadcasts (tag 6)."""
        broadcasts = self._channels.setdefault(channel, _ChannelQueue()).broadcasts
        broadcasts[source] = broadcasts[source].merge(data) if source in broadcasts else data
        self._notify()

    def take(self, now: float) -> list[tuple[int, bytes]]:
        """Remove and return everything that waits, as (tag, payload)."""
        self._notified = False
        messages = list(self._raw)
        self._raw.clear()
        self._raw_bytes = self.dropped = 0
        channels, self._channels = self._channels, {}
        for channel, waiting in channels.items():
            items = [(Tag.BROADCAST, source, data) for source, data in waiting.broadcasts.items()]
            if waiting.gossip is not None:
                items.insert(0, (Tag.GOSSIP, self._us, waiting.gossip))
            for tag, source, data in items:
                for part in data.split():
                    messages.append((tag, _encode(Gossip(channel, source, part.encode(now)))))
        return messages

    def _notify(self) -> None:
        if not self._notified:
            self._notified = True
            self._on_pending()
