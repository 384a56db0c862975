"""Announces MAC addresses that leave this host, and applies the announcements of other hosts.

The kernel reports when a container's interface goes down, regardless of how the container stopped. Without an
announcement, other hosts would keep its forwarding entry for five minutes, or ten with sleeve.

Connection tracking entries are not removed. Those without NAT are right wherever the container runs, and
those with NAT belong to connections that may survive `docker network disconnect` and `connect`.
"""

from __future__ import annotations

import asyncio
import socket
from collections.abc import Callable, Iterable
from contextlib import suppress
from typing import Final

from weave_cli.base.peer_names import PeerName
from weave_cli.daemon.supervision import supervise
from weave_cli.host.changes import receive_event, receive_pending
from weave_cli.host.devices.fdb import RemovedEntry, open_fdb_events, read_removed
from weave_cli.host.netlink.interfaces import is_running
from weave_cli.net.networks import find_network
from weave_cli.router.context import RouterContext, Subsystem
from weave_cli.router.datapath.withdrawals import CHANNEL, MacsByVni, WithdrawalChannel

#: How long to collect entries for one message: a container may have many addresses.
_COLLECT_S: Final = 0.02
#: Events to read before yielding to other tasks.
_MAX_EVENTS: Final = 256


class MacWithdrawal(Subsystem):
    """Announces the MAC addresses that leave this host, and applies the announcements of peers.

    `forget(peer, macs)` removes a peer's MAC addresses from this host.
    """

    def __init__(self, context: RouterContext, forget: Callable[[PeerName, MacsByVni], None]) -> None:
        self._us = context.name
        self._forget = forget
        self._flush = context.pump.run
        self.channel = WithdrawalChannel(forget)
        self.channels = {CHANNEL: self.channel}
        self._running: asyncio.Task[None] | None = None

    def start(self) -> None:
        """Follow the kernel's events until `stop`."""
        self._running = supervise("MAC addresses of stopped containers", self._run)

    def stop(self) -> None:
        if self._running is not None:
            self._running.cancel()

    async def _run(self) -> None:
        with open_fdb_events() as events:
            while True:
                removed = read_removed(await receive_event(events))
                if not removed:
                    continue
                await asyncio.sleep(_COLLECT_S)
                # If events were lost, other hosts' entries just expire.
                for datagram in receive_pending(events, _MAX_EVENTS):
                    removed += read_removed(datagram)
                if macs := _find_withdrawn(removed):
                    self._forget(self._us, macs)
                    self.channel.withdraw(macs)
                    self._flush()


def _find_withdrawn(removed: Iterable[RemovedEntry]) -> MacsByVni:
    """The addresses whose port is down. An entry that expired on a running port is an idle container."""
    macs: dict[int, set[bytes]] = {}
    for entry in removed:
        with suppress(OSError):  # the bridge is gone
            if (network := find_network(socket.if_indextoname(entry.bridge))) and not is_running(entry.port):
                macs.setdefault(network.vni, set()).add(entry.mac)
    return {vni: frozenset(addresses) for vni, addresses in macs.items()}
