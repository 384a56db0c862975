"""Admits the sleeve packets of a neighbour whose UDP leaves from another address than its TCP connection.

That happens behind a NAT with several public addresses, which the neighbour does not know and so cannot
announce. A heartbeat proves where its packets come from, because only the two ends of a connection know its
UID. Strangers may share that address, so only the heartbeat's source port is admitted, only to the sleeve
port, and only while the connection lasts.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable, Mapping
from contextlib import closing
from typing import Final

from weave_cli.base.host_port import join_host_port
from weave_cli.daemon.rate_limited_log import RateLimitedLog
from weave_cli.daemon.tasks import time_to_tick, wait_for_event
from weave_cli.router.datapath.sleeve.connection import FAST_INTERVAL_S, SleeveConnection
from weave_cli.router.peers.heartbeat_watch import Heartbeat, HeartbeatWatch

log = logging.getLogger(__name__)

#: No event announces that a path has fallen silent. An admitted one does whenever its NAT changes the port.
_ADMITTED_INTERVAL_S: Final = 2.0
_MAX_INTERVAL_S: Final = 20.0


class UdpSources:
    """Looks for the heartbeats of the sleeve paths that do not work."""

    def __init__(
        self,
        port: int,
        paths: Mapping[int, SleeveConnection],
        admits: Callable[[str], bool],
        set_senders: Callable[[tuple[tuple[str, int], ...]], Awaitable[None]],
    ) -> None:
        """paths: the current ones, by connection ID. set_senders: changes the firewall."""
        self._port = port
        self._paths = paths
        self._admits = admits
        self._set_senders = set_senders
        #: By connection ID.
        self._admitted: dict[int, Heartbeat] = {}
        self._changed = asyncio.Event()
        self._log = RateLimitedLog(log, logging.INFO)

    def find_address(self, conn_id: int) -> str:
        """The IP address that is admitted only for this connection's sleeve; empty if there is none."""
        return self._admitted[conn_id].ip if conn_id in self._admitted else ""

    def connections_changed(self) -> None:
        self._changed.set()

    async def follow(self) -> None:
        """Keep the firewall up to date. Runs forever."""
        waiting: set[int] = set()
        with closing(HeartbeatWatch(self._port)) as watch:
            while True:
                self._changed.clear()
                self._review({heartbeat.uid: heartbeat for heartbeat in watch.read()})
                earlier = waiting
                waiting = {path.neighbour.uid for path in self._paths.values() if path.waits_for}
                watch.look_for(waiting & earlier)  # each new connection waits for a moment
                senders = {(heartbeat.ip, heartbeat.port) for heartbeat in self._admitted.values()}
                await self._set_senders(tuple(sorted(senders)))
                await asyncio.sleep(FAST_INTERVAL_S)
                if not waiting:
                    interval_s = _ADMITTED_INTERVAL_S if senders else _MAX_INTERVAL_S
                    await wait_for_event(self._changed, time_to_tick(interval_s))

    def _review(self, seen: Mapping[int, Heartbeat]) -> None:
        """seen: the latest heartbeats, by connection UID."""
        earlier = self._admitted
        self._admitted = {}
        for conn_id, path in self._paths.items():
            heartbeat = seen.get(path.neighbour.uid) or earlier.get(conn_id)
            if heartbeat is None or self._admits(heartbeat.ip):
                continue
            self._admitted[conn_id] = heartbeat
            if heartbeat != earlier.get(conn_id):
                label = path.neighbour.label
                source = join_host_port(heartbeat.ip, heartbeat.port)
                self._log.log(label, f"admitting the sleeve packets of {label} from {source}")
