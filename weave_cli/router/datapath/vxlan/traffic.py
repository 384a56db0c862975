"""Checks the VXLAN paths that carry traffic once a second.

While the host sends frames, the forwarding entries show where they go. While it sends none, nothing is
polled: the kernel reports the next frame.

If a path breaks, its traffic moves to sleeve within 3 s, provided that sleeve works. To save CPU time, checks
are less frequent with more than 100 neighbours, or more than about 5,000 active remote containers.
"""

from __future__ import annotations

import asyncio
import logging
import socket
import time
from collections.abc import Callable, Collection, Iterable, Mapping
from contextlib import suppress
from typing import Final

from weave_cli.base.clock import read_steady
from weave_cli.host.devices.vxlan_traffic import open_frame_alert, read_used_entries
from weave_cli.net.overlays import FLOOD_MAC, FdbEntry
from weave_cli.router.datapath.overlay.device_macs import heartbeat_mac, overlay_mac
from weave_cli.router.datapath.overlay.interface import Neighbour
from weave_cli.router.datapath.vxlan.heartbeat import ETHERTYPE

log = logging.getLogger(__name__)

POLL_S: Final = 1.0
#: Polling ends after this many polls without traffic.
_IDLE_POLLS: Final = 5
#: Polls of very large tables are spaced out, to take at most this share of a core.
_MAX_CPU_SHARE: Final = 0.05
#: A broadcast uses every path. With more neighbours than this, broadcasts cause checks less often.
_FLOOD_CHECKS_PER_S: Final = 100


class PathSelector:
    """Selects the paths to check from the forwarding entries that were used."""

    def __init__(self) -> None:
        self._floods_ignored_until = float("-inf")

    def select(self, used: Iterable[FdbEntry], neighbours: Mapping[int, Neighbour], now: float) -> list[int]:
        """Return the IDs of the connections whose paths should be checked.

        `neighbours` has the addresses that the VXLAN devices send to.
        """
        # On older kernels, receiving a heartbeat also marks the entry of its source as used.
        ours = {mac(end.name) for end in neighbours.values() for mac in (overlay_mac, heartbeat_mac)}
        addresses = set[str]()
        flooded = set[str]()
        for mac_address, address in used:
            if mac_address not in ours:
                (flooded if mac_address == FLOOD_MAC else addresses).add(address)
        # New traffic starts with an ARP request, and nothing else is sent if its path is broken.
        if flooded and now >= self._floods_ignored_until:
            self._floods_ignored_until = now + len(flooded) / _FLOOD_CHECKS_PER_S
            addresses |= flooded
        return [conn_id for conn_id, end in neighbours.items() if end.address in addresses]


class TrafficMonitor:
    """Calls `check(conn_id)` for each neighbour that this host sends frames to. `neighbours` is live."""

    def __init__(
        self,
        neighbours: Mapping[int, Neighbour],
        list_devices: Callable[[], Collection[str]],
        check: Callable[[int], None],
    ) -> None:
        self._list_devices = list_devices
        self._neighbours = neighbours
        self._check = check
        self._selector = PathSelector()
        self._woken = asyncio.Event()
        self._polled_at = read_steady()

    def on_devices_changed(self) -> None:
        self._woken.set()

    async def run(self) -> None:
        """Run until cancelled."""
        while True:
            alerts: list[socket.socket] = []
            try:
                await self._wait_for_frame(alerts)
            finally:
                for alert in alerts:
                    asyncio.get_running_loop().remove_reader(alert)
                asyncio.get_running_loop().run_in_executor(None, _close, alerts)
            idle_polls = 0
            while idle_polls < _IDLE_POLLS:
                idle_polls = 0 if await self._poll() else idle_polls + 1

    async def _wait_for_frame(self, alerts: list[socket.socket]) -> None:
        """Wait until a VXLAN device carries a frame other than a heartbeat.

        Returns at once if a device cannot be watched, so that it is polled instead.
        """
        self._woken.clear()
        with suppress(OSError):
            for device in self._list_devices():
                alerts.append(open_frame_alert(device, except_ethertype=ETHERTYPE))
                asyncio.get_running_loop().add_reader(alerts[-1], self._woken.set)
            await self._woken.wait()

    async def _poll(self) -> bool:
        """Check the paths that were used since the last poll, and pause. Returns whether there were any."""
        since = self._polled_at
        self._polled_at = read_steady()
        used: list[FdbEntry] = []
        cpu_s = 0.0
        if self._neighbours:  # broadcasts pass the device even if no path uses it
            used, cpu_s = await asyncio.to_thread(_read, self._list_devices(), since)
        selected = self._selector.select(used, self._neighbours, self._polled_at)
        for conn_id in selected:
            self._check(conn_id)
        await asyncio.sleep(self._polled_at + max(POLL_S, cpu_s / _MAX_CPU_SHARE) - read_steady())
        return bool(selected)


def _close(alerts: Iterable[socket.socket]) -> None:
    """Close all alert sockets in one job.

    Each takes some milliseconds. With a job for each, the first poll would wait for a thread.
    """
    for alert in alerts:
        alert.close()


def _read(devices: Iterable[str], since: float) -> tuple[list[FdbEntry], float]:
    """Return the used entries, and the CPU time that reading them took."""
    used: list[FdbEntry] = []
    before_s = time.thread_time()
    for device in devices:
        try:
            used += read_used_entries(device, since)
        except OSError as error:  # the device was removed
            log.debug("cannot read the forwarding entries of %s: %s", device, error)
    return used, time.thread_time() - before_s
