"""Makes the host's network at the router's start and again whenever somebody took part of it away."""

from __future__ import annotations

import asyncio
import logging
import socket
import time
from collections.abc import Awaitable, Callable
from contextlib import ExitStack, suppress
from dataclasses import replace
from typing import Any, Final

from weave_cli.base.errors import HostError
from weave_cli.daemon.tasks import cancel
from weave_cli.host.changes import (
    open_firewall_events,
    open_routing_events,
    receive_event,
    take_snapshot,
    wait_for_change,
)
from weave_cli.host.devices.bridge_ports import adjust_mtus, open_device_events, read_changed
from weave_cli.host.firewall.iptables import has_legacy_tables
from weave_cli.host.firewall.rules import Exposure, FirewallFacts
from weave_cli.host.netlink.ip_sockets import has_ipv6
from weave_cli.host.network import HostNetwork, HostNetworkConfig, ensure_network
from weave_cli.host.system.sysctls import ensure_sysctls
from weave_cli.net.overlays import IPV6_OVERHEAD

log = logging.getLogger(__name__)

#: Seconds between two looks for changes that nobody announces. The Go routers look every 10 s.
UPKEEP_INTERVAL_S: Final = 20.0
#: Seconds until everything is checked although no change was seen: that takes a hundred times as long.
_FULL_INTERVAL_S: Final = 600.0
#: At least between two looks, however often the firewall changes.
_SHORTEST_INTERVAL_S: Final = 1.0
#: Whoever changes one rule is about to change others.
_SETTLE_S: Final = 0.1


class HostUpkeep:
    """The host's network as configured; the kernel is spoken to in threads."""

    def __init__(self, config: HostNetworkConfig) -> None:
        self._config = config
        self._derives_mtu = config.mtu is None
        #: What was applied last. A change that no caller waits for is applied within a second.
        self._applied: HostNetworkConfig | None = None
        self._changing = asyncio.Lock()
        self._network: HostNetwork | None = None
        self._last_problem: str | None = None
        #: What the last successful check was of; the next one is due when that changes, or at that time.
        self._checked: tuple[object, ...] = ()
        self._full_check_at = 0.0
        #: Returns whether containers get IPv6 addresses; called whenever the MTU is derived.
        self.has_ipv6_networks: Callable[[], bool] = lambda: False

    def find_mtu(self) -> int | None:
        """The MTU of bridges and containers; None before `prepare`."""
        return None if self._network is None else self._network.mtu

    @property
    def network(self) -> HostNetwork:
        """What the host has; prepare must have been."""
        assert self._network is not None, "prepare comes first"
        return self._network

    async def want_exposures(self, exposures: tuple[Exposure, ...]) -> None:
        """The host's own addresses from now on; at once, unless prepare is still to come.

        Raises HostError, and goes on wanting what it wanted before.
        """
        await self._want(replace(self._config.firewall, exposures=exposures))

    async def redirect_dns(self, address: str, former: tuple[str, ...]) -> None:
        """The same for queries to addresses where weaveDNS listened before.

        That nobody beside this host asks it is seen to a second later: no launch waits for it.
        """
        async with self._changing:
            self._config = replace(self._config, firewall=replace(self._config.firewall, dns_listens=address))
        if former or self._config.firewall.dns_address:
            wanted = replace(self._config.firewall, dns_address=address, former_dns_addresses=former)
            await self._want(wanted)

    async def use_ipv6(self, on_remade: Callable[[HostNetwork], Awaitable[None]]) -> None:
        """Make room for its headers, and a VXLAN device for it. Raises HostError."""
        async with self._changing:
            self._config = replace(self._config, has_ipv6_networks=self.has_ipv6_networks())
            mtu = self._config.mtu
            if mtu is not None and self._derives_mtu and not self._config.uses_ipv6:
                mtu = self._config.limit_mtu(mtu - IPV6_OVERHEAD)
                self._network = replace(self.network, mtu=mtu)  # or `follow_guests` would put it back
            self._config = replace(self._config, uses_ipv6=True, mtu=mtu)
            self._applied = self._config
            self._network = await asyncio.to_thread(ensure_network, self._config)
        await on_remade(self._network)

    async def _want(self, firewall: FirewallFacts) -> None:
        async with self._changing:
            config = replace(self._config, firewall=firewall)
            if self._network is not None:
                await asyncio.to_thread(ensure_network, config)
                self._applied = config
            self._config = config

    async def prepare(self) -> HostNetwork:
        """Make bridge, devices, sysctls and rules. Raises HostError that says what is in the way."""
        async with self._changing:  # `weave expose` may come now
            self._config = replace(self._config, has_ipv6_networks=self.has_ipv6_networks())
            self._network = network = await asyncio.to_thread(ensure_network, self._config)
            # What was chosen at the start stays: containers have it already.
            self._config = replace(self._config, mtu=network.mtu, makes_tunnel=network.tunnel is not None)
            self._applied = self._config
        self._compare_mtus(network)
        if network.refused_sysctls:
            log.warning("cannot set sysctls: %s", ", ".join(network.refused_sysctls))
        if network.ipv6_problem and has_ipv6():
            log.warning("this host does not use IPv6: %s", network.ipv6_problem)
        if network.guard_problem:
            log.warning("only the firewall keeps unencrypted frames out: %s", network.guard_problem)
        return network

    def _compare_mtus(self, network: HostNetwork) -> None:
        needed = network.mtu + self._config.overhead
        if needed > network.underlay_mtu:
            log.warning(
                "an MTU of %d needs packets of %d bytes between hosts, the underlay carries %d",
                network.mtu,
                needed,
                network.underlay_mtu,
            )

    async def keep_up(self, on_remade: Callable[[HostNetwork], Awaitable[None]]) -> None:
        """Look after it for ever; `on_remade` is awaited when a device is not the one it was."""
        with ExitStack() as opened:
            events = None
            try:
                routing = opened.enter_context(open_routing_events())
                events = opened.enter_context(open_firewall_events()), routing
            except OSError as error:
                log.info("the kernel tells of no changes of the firewall: %s", error)
            while True:
                await asyncio.sleep(_SHORTEST_INTERVAL_S)
                if self._applied == self._config:
                    await _wait(events, self._distrust)
                await self._try_to_look_after(on_remade)
                if events is None or has_legacy_tables():
                    self._distrust()  # firewall rules may change without an event

    def _distrust(self) -> None:
        """Check everything the next time, whether or not a change can be seen."""
        self._checked = ()

    async def _try_to_look_after(self, on_remade: Callable[[HostNetwork], Awaitable[None]]) -> None:
        try:
            # Before the check: what changes meanwhile is for the next one.
            present = (self._config, *take_snapshot())
            now = time.monotonic()
            is_applied = self._applied == self._config
            if is_applied and present == self._checked and now < self._full_check_at:
                ensure_sysctls()
                return
            self._distrust()
            await self.look_after(on_remade)
            self._checked, self._full_check_at = present, now + _FULL_INTERVAL_S
            self._last_problem = None
        except (HostError, OSError) as error:
            # Told once, tried for ever: whoever caused it may take it back.
            if str(error) != self._last_problem:
                log.error("%s", error)
            self._last_problem = str(error)
        except Exception:
            # A defect, of ours or of a library: rules and devices must be looked after all the same.
            log.exception("cannot look after the host's network")

    async def look_after(self, on_remade: Callable[[HostNetwork], Awaitable[None]]) -> None:
        """Others flush chains and delete devices: make again what is missing."""
        async with self._changing:
            before = self.network
            self._applied = self._config
            after = await asyncio.to_thread(ensure_network, self._config)
        if after.underlay_mtu != before.underlay_mtu:
            self._compare_mtus(after)
        if after.rules_changed:
            log.info("firewall rules were gone or not in front: made again")
        if _indices(before) != _indices(after):
            log.warning("the weave bridge, or a device that belongs to it, was gone: made again")
            await on_remade(after)
            if after.tap_index is None and before.tap_index is not None:
                # It has been opened again by now.
                async with self._changing:
                    after = await asyncio.to_thread(ensure_network, self._config)
        # Only now: what failed above is to be made up for at the next look.
        if self._network is before:  # else `use_ipv6` has come in between
            self._network = after


async def _wait(events: tuple[socket.socket, socket.socket] | None, on_any: Callable[[], None]) -> None:
    """Until the next look is due: after an interval, or when others have changed firewall or routing rules.

    firewalld removes all rules when it reloads, Docker puts its own in front of ours, and so do VPNs.
    on_any: called after each change of the firewall.
    """
    if events is None:
        await asyncio.sleep(UPKEEP_INTERVAL_S)
        return
    with suppress(TimeoutError):
        async with asyncio.timeout(UPKEEP_INTERVAL_S):
            firewall, routing = events
            changes = (wait_for_change(firewall, on_any), receive_event(routing))
            waiting: list[asyncio.Task[Any]] = [asyncio.create_task(change) for change in changes]
            try:
                await asyncio.wait(waiting, return_when=asyncio.FIRST_COMPLETED)
            finally:
                await cancel(*waiting)
            await asyncio.sleep(_SETTLE_S)


async def follow_guests(mtu: Callable[[], int]) -> None:
    """Make room for guests that send larger packets than the bridge's MTU, at the moment they are plugged in.

    Runs for ever. If events are lost, `ensure_network` makes up for it. mtu: returns that of the bridge.
    """
    with open_device_events() as events:
        while True:
            for device in read_changed(await receive_event(events)):
                with suppress(OSError):  # removed just now
                    adjust_mtus(device, mtu())


def _indices(network: HostNetwork) -> tuple[int | None, ...]:
    tunnel_index = None if network.tunnel is None else network.tunnel.index
    return network.bridge_index, network.vxlan_index, network.vxlan6_index, network.tap_index, tunnel_index
