"""Finds flows by sampling the VXLAN devices, and removes them when the bridge or the firewall changes.

The shortcut needs Linux 5.0 or later, with the modules `cls_u32` and `act_mirred`.

A router that is killed leaves its filters until it starts again. They stay correct unless one of their MAC
addresses moves, so attaching a container removes them if the router is not running. An address that moves
between running containers is unreachable for those flows until the router is back.
"""

from __future__ import annotations

import asyncio
import logging
import socket
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import AbstractContextManager, ExitStack, suppress
from functools import partial
from typing import Final, TypeVar

from weave_cli.base.constants import VXLAN_DEVICE
from weave_cli.base.errors import HostError
from weave_cli.base.escaping import escape_line
from weave_cli.daemon.supervision import supervise
from weave_cli.daemon.tasks import cancel, time_to_tick
from weave_cli.host.changes import open_firewall_events, receive_event, receive_pending
from weave_cli.host.devices.bridge_ports import open_device_events, read_changed
from weave_cli.host.devices.container_links import is_index_present
from weave_cli.host.devices.fdb import open_fdb_events
from weave_cli.host.devices.shortcut import clear_all_ports
from weave_cli.host.firewall.bridge_hooks import BridgeHooks, filters_any_family
from weave_cli.host.firewall.iptables import has_legacy_tables
from weave_cli.host.netlink.links import Link, find_link, list_links
from weave_cli.net.networks import VXLAN6_PREFIX, VXLAN_PREFIX, Network, find_network
from weave_cli.router.datapath.shortcut.flows import LIFETIME_S, FlowCache
from weave_cli.router.datapath.shortcut.sampling import find_new_flows
from weave_cli.router_api.report.shortcut import ObstacleCode, ShortcutObstacle, ShortcutReport

log = logging.getLogger(__name__)

T = TypeVar("T")

#: The time between two samples, normally and while an obstacle exists.
_PAUSE_S: Final = 0.45
_BLOCKED_PAUSE_S: Final = 4.0
#: Flows that do not qualify are looked up after every sample. This limits that to a few percent of a core.
_PAUSE_PER_REFUSAL_S: Final = 0.01
#: The minimum time between two readings of the firewall.
_FIREWALL_PAUSE_S: Final = 1.0
#: The polling interval for iptables-legacy and sysctls, which cause no event.
_POLL_S: Final = 20.0


class Shortcut:
    """Lets busy flows bypass the bridge by means of `tc` filters.

    Filters exist only between `start` and `stop`: without the router, the bridge carries all frames.
    It also carries them while the host does not filter bridges, because it is then as fast as the filters.
    """

    def __init__(self, *, is_enabled: bool) -> None:
        self._is_enabled = is_enabled
        #: Set while the host filters bridges.
        self._filtered = asyncio.Event()
        self._cache = FlowCache()
        # A single thread, so that an event is applied after the look-up that it outdates.
        self._thread = ThreadPoolExecutor(1, thread_name_prefix="shortcut")
        self._hooks = BridgeHooks()
        #: Held from a check of the firewall until its result has been applied.
        self._checking = asyncio.Lock()
        self._tasks: list[asyncio.Task[None]] = []
        #: These three are by the index of the VXLAN device.
        self._samplers: dict[int, asyncio.Task[None]] = {}
        self._networks: dict[int, Network] = {}
        self._obstacles: dict[int, ShortcutObstacle] = {}

    def start(self) -> None:
        self._thread.submit(clear_all_ports)
        if self._is_enabled:
            if filters_any_family():
                self._filtered.set()
            self._tasks = [
                supervise("shortcut entries", lambda: self._follow(open_fdb_events, finds_devices=False)),
                supervise("shortcut devices", lambda: self._follow(open_device_events, finds_devices=True)),
                supervise("shortcut firewall", self._follow_firewall),
            ]

    async def stop(self) -> None:
        await cancel(*self._tasks, *self._samplers.values())
        await self._call(self._cache.clear)
        self._thread.shutdown()

    def report(self) -> ShortcutReport:
        obstacles = {obstacle["Bridge"]: obstacle for obstacle in self._obstacles.values()}
        report = ShortcutReport(
            Enabled=self._is_enabled, Flows=len(self._cache), Obstacles=[*obstacles.values()]
        )
        if self._is_enabled and not self._filtered.is_set():
            report["IsUnneeded"] = True
        return report

    async def _follow(
        self, subscribe: Callable[[], AbstractContextManager[socket.socket]], *, finds_devices: bool
    ) -> None:
        """Read these events while flows exist or are being added. Flows cannot wait for a batch of events."""
        while True:
            await self._filtered.wait()
            with subscribe() as events:
                datagrams = [b""]
                while self._filtered.is_set() or len(self._cache):
                    await self._apply_events(datagrams, finds_devices=finds_devices)
                    datagrams = [await receive_event(events), *receive_pending(events)]

    async def _apply_events(self, datagrams: list[bytes], *, finds_devices: bool) -> None:
        is_complete = all(datagrams)  # not at startup, or after lost events
        if is_complete:
            await self._call(self._cache.invalidate, datagrams)
        else:
            await self._call(self._cache.clear)
        if finds_devices:
            changed = [link for datagram in datagrams for link in read_changed(datagram)]
            self._start_samplers(changed if is_complete else await self._call(list_links))

    async def _follow_firewall(self) -> None:
        with ExitStack() as stack:
            events = None
            with suppress(OSError):  # a kernel without nftables
                events = stack.enter_context(open_firewall_events())
            is_due = True
            while True:
                has_changed = await _wait_for_change(events)
                is_due |= has_changed
                await self._follow_filtering()
                if has_changed or has_legacy_tables():
                    self._hooks = BridgeHooks()
                async with self._checking:
                    # Without flows the result is only reported. So it can wait until the changes have ended
                    # (Docker makes some for each container), and an idle host polls only a known obstacle.
                    if len(self._cache) or (not has_changed and (is_due or self._obstacles)):
                        is_due = False
                        for vxlan, network in list(self._networks.items()):
                            await self._check(vxlan, network)
                if has_changed:
                    await asyncio.sleep(_FIREWALL_PAUSE_S)

    async def _follow_filtering(self) -> None:
        """Start or end the sampling if bridge filtering has been turned on or off."""
        is_filtered = filters_any_family()
        if is_filtered and not self._filtered.is_set():
            links = await self._call(list_links)  # first, so that a failure is retried
            self._filtered.set()
            self._start_samplers(links)
        elif not is_filtered and (self._filtered.is_set() or len(self._cache)):
            self._filtered.clear()
            await cancel(*self._samplers.values())
            self._samplers.clear()
            self._networks.clear()
            self._obstacles.clear()
            await self._call(self._cache.clear)

    def _start_samplers(self, links: list[Link]) -> None:
        if not self._filtered.is_set():
            return
        for link in links:
            is_ours = link.name.startswith((VXLAN_DEVICE, VXLAN_PREFIX, VXLAN6_PREFIX))
            if is_ours and link.master and link.index not in self._samplers:
                with suppress(OSError):  # the bridge is gone
                    if network := find_network(socket.if_indextoname(link.master)):
                        self._networks[link.index] = network
                        self._samplers[link.index] = supervise(
                            f"shortcut around {network.bridge}", partial(self._run, link.index, network)
                        )

    async def _run(self, vxlan: int, network: Network) -> None:
        """Add the flows of a VXLAN device until it is removed."""
        while is_index_present(vxlan):
            try:
                pause_s = await self._add_flows(vxlan, network)
            except OSError as error:
                log.debug("no shortcut around the bridge %s: %s", network.bridge, error)
                pause_s = _PAUSE_S
            await asyncio.sleep(pause_s)
        del self._samplers[vxlan], self._networks[vxlan]
        self._obstacles.pop(vxlan, None)

    async def _add_flows(self, vxlan: int, network: Network) -> float:
        """Add the flows of one sample, and return the time until the next."""
        # In this order, the bridge sees a frame of each expired flow before that is added again.
        known = await self._call(self._cache.expire, vxlan)
        flows = await find_new_flows(socket.if_indextoname(vxlan), known, LIFETIME_S if known else None)
        async with self._checking:
            if not await self._check(vxlan, network):
                return _BLOCKED_PAUSE_S
            try:
                added = await self._call(self._cache.add, vxlan, flows) if flows else 0
            except OSError as error:
                self._block(vxlan, network, ObstacleCode.UNSUPPORTED, str(error))
                return _POLL_S
        if added:
            self._obstacles.pop(vxlan, None)
        return _PAUSE_S + (len(flows) - added) * _PAUSE_PER_REFUSAL_S

    async def _check(self, vxlan: int, network: Network) -> bool:
        """Return whether the network may have a shortcut. If not, remove the device's flows."""
        if obstacle := await asyncio.to_thread(_find_obstacle, self._hooks, network):
            self._block(vxlan, network, *obstacle)
            await self._call(self._cache.remove_port, vxlan)
        elif vxlan in self._obstacles and self._obstacles[vxlan]["Code"] != ObstacleCode.UNSUPPORTED:
            del self._obstacles[vxlan]
        return not obstacle

    def _block(self, vxlan: int, network: Network, code: ObstacleCode, detail: str) -> None:
        if vxlan in self._networks:
            self._obstacles[vxlan] = {"Bridge": network.bridge, "Code": code, "Detail": escape_line(detail)}

    async def _call(self, function: Callable[..., T], *arguments: object) -> T:
        return await asyncio.get_running_loop().run_in_executor(self._thread, function, *arguments)


def _find_obstacle(hooks: BridgeHooks, network: Network) -> tuple[ObstacleCode, str] | None:
    """Return why all frames must pass the network's bridge, and the rule if that is the reason."""
    if rule := hooks.find_filter(network):
        return ObstacleCode.FILTERED, rule
    if hooks.is_tracked(network):
        return ObstacleCode.TRACKED, ""
    with suppress(HostError):
        # Only in promiscuous mode does a bridge show a capture the frames between its ports.
        if (bridge := find_link(network.bridge)) and bridge.is_promiscuous:
            return ObstacleCode.CAPTURED, ""
    return None


async def _wait_for_change(events: socket.socket | None) -> bool:
    """Wait for a change to nftables, at most for the polling interval. Returns whether there was one."""
    with suppress(TimeoutError):
        async with asyncio.timeout(time_to_tick(_POLL_S)):
            if events is None:
                await asyncio.Event().wait()
            else:
                await receive_event(events)
                receive_pending(events)
                return True
    return False
