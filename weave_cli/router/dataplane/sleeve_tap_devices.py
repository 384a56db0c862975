"""The TAP devices by which sleeve reaches the bridges of the shared network and of isolated ones."""

from __future__ import annotations

import asyncio
import logging
import os
import time
from collections.abc import Container, Mapping

from weave_cli.contracts.isolated_networks import IsolatedNetwork
from weave_cli.errors import HostProblem
from weave_cli.host.bridge import absence
from weave_cli.host.bridge_ports import find_port_mtu
from weave_cli.host.fdb import TapEntries
from weave_cli.host.netlink import Link
from weave_cli.host.tap import ensure_tap_port, open_tap
from weave_cli.host.veth import is_link_present
from weave_cli.names import BRIDGE, TAP_DEVICE, PeerName
from weave_cli.router.dataplane.sleeve_process import SleeveProcess
from weave_cli.router.overlay.tap_fdb import MacChange, TapFdb
from weave_cli.router.sleeve.messages import (
    ForgetIsolatedNetwork,
    MacForgotten,
    MacLearned,
    SetIsolatedNetwork,
)


class SleeveTapDevices:
    """Those of this host's isolated networks, and all that the sleeve process has to know about them."""

    def __init__(self, process: SleeveProcess) -> None:
        self._process = process
        self._ports: dict[int, TapPort] = {}
        self._members: Mapping[int, frozenset[PeerName]] = {}
        self._by_vxlan: set[PeerName] = set()

    async def set_networks(self, isolated_networks: frozenset[IsolatedNetwork], mtu: int) -> None:
        """Set this host's networks, whose bridges exist already. Raises HostProblem."""
        wanted = {network.vni: network for network in isolated_networks}
        for vni in self._ports.keys() - wanted.keys():
            self._ports.pop(vni).close()
            self._process.send(ForgetIsolatedNetwork(vni=vni))
        for vni, network in wanted.items():
            port = self._ports.get(vni)
            if port is None or not is_link_present(network.tap):
                await self._open(network, mtu)
            else:
                await port.attach(mtu)

    def set_members(self, members: Mapping[int, frozenset[PeerName]]) -> None:
        before, self._members = self._members, members
        for vni in self._ports:
            if members.get(vni) != before.get(vni):
                self._process.send(self._told(vni))

    def set_reached_by_vxlan(self, name: PeerName, is_reached: bool) -> None:
        (self._by_vxlan.add if is_reached else self._by_vxlan.discard)(name)
        for port in self._ports.values():
            port.set_reached_by_vxlan(name, is_reached)

    def hear(self, message: MacLearned | MacForgotten) -> None:
        """Handle a message about an address in one of the networks."""
        if port := self._ports.get(message.vni):
            port.hear(message)

    def find_macs(self, peers: Container[PeerName]) -> dict[int, dict[bytes, PeerName]]:
        """The MAC addresses at these peers, by network number."""
        return {vni: port.find_macs(peers) for vni, port in self._ports.items()}

    def tell_everything(self) -> None:
        """Send everything to a new process."""
        for vni, port in self._ports.items():
            self._process.send(self._told(vni), port.descriptor)

    def lose_process(self) -> None:
        """The process died with everything that it had learned."""
        for port in self._ports.values():
            port.lose_process()

    def close(self) -> None:
        for port in self._ports.values():
            port.close()
        self._ports.clear()

    async def _open(self, network: IsolatedNetwork, mtu: int) -> None:
        former = self._ports.pop(network.vni, None)
        if former is not None:
            former.close()
        port = TapPort(TapFdb(), name=network.tap, bridge=network.bridge)
        try:
            await port.open()
            await port.attach(mtu)
        except HostProblem:
            port.close()
            raise
        for name in self._by_vxlan:  # a port that is being opened was not told
            port.set_reached_by_vxlan(name, True)
        self._ports[network.vni] = port
        self._process.send(self._told(network.vni), port.descriptor)

    def _told(self, vni: int) -> SetIsolatedNetwork:
        return SetIsolatedNetwork(vni=vni, members=self._members.get(vni, frozenset()))


log = logging.getLogger(__name__)


class TapPort:
    """A device: its file descriptor, which the sleeve process inherits, and its entries in the bridge."""

    def __init__(self, homes: TapFdb, *, name: str = TAP_DEVICE, bridge: str = BRIDGE) -> None:
        self._homes = homes
        self._name = name
        self._bridge = bridge
        self._descriptor: int | None = None
        self._entries: TapEntries | None = None

    @property
    def descriptor(self) -> int:
        """The descriptor; call `open` first. A process that inherits it gets a copy."""
        assert self._descriptor is not None, "open comes first"
        return self._descriptor

    async def open(self) -> None:
        """Make the device, again if somebody removed it. Raises HostProblem."""
        self._let_go()
        self._descriptor = await asyncio.to_thread(open_tap, name=self._name)

    async def attach(self, mtu: int) -> None:
        """Add it to the bridge; entries of an earlier port are gone. Raises HostProblem."""
        port = await asyncio.to_thread(self._ensure_port, mtu)
        if port is None:
            raise HostProblem(f"the TAP device {self._name} was removed while it was being set up")
        if self._entries is not None:
            self._entries.close()
        self._entries = TapEntries(port.index)
        self._apply(MacChange(put=self._homes.wanted()))

    def _ensure_port(self, mtu: int) -> Link | None:
        try:
            port_mtu = find_port_mtu(self._bridge, mtu)
        except OSError as problem:
            raise absence(self._bridge) from problem
        return ensure_tap_port(port_mtu, name=self._name, bridge=self._bridge)

    def hear(self, message: MacLearned | MacForgotten) -> None:
        """Handle a message of the sleeve process about an address in this network."""
        if isinstance(message, MacLearned):
            self._apply(self._homes.learned(message.mac, message.peer, time.time()))
        else:
            self._apply(self._homes.forgotten(message.mac))

    def set_reached_by_vxlan(self, name: PeerName, is_reached: bool) -> None:
        self._apply(self._homes.set_reached_by_vxlan(name, is_reached))

    def find_macs(self, peers: Container[PeerName]) -> dict[bytes, PeerName]:
        """The MAC addresses at these peers."""
        return self._homes.find_at(peers)

    def lose_process(self) -> None:
        """The sleeve process died with everything that it had learned."""
        self._apply(self._homes.clear())

    def close(self) -> None:
        """Close it; the device is gone once the sleeve process has closed it too."""
        self._let_go()
        if self._entries is not None:
            self._entries.close()
            self._entries = None

    def _apply(self, change: MacChange) -> None:
        """There are no entries to change before `attach`."""
        if self._entries is None:
            return
        try:
            self._entries.drop(change.drop)
            self._entries.put(change.put)
        except (HostProblem, OSError) as problem:
            # The bridge or the device is gone; when it is made again, so are all entries.
            log.warning("%s", problem)

    def _let_go(self) -> None:
        if self._descriptor is not None:
            os.close(self._descriptor)
            self._descriptor = None
