"""The TAP device of each network, through which the forwarder reaches the network's bridge."""

from __future__ import annotations

import asyncio
import logging
import os
import time
from collections.abc import Callable, Collection, Container, Mapping

from weave_cli.base.errors import HostError
from weave_cli.base.peer_names import PeerName
from weave_cli.host.devices.bridge_ports import find_port_mtu
from weave_cli.host.devices.fdb import TapEntries
from weave_cli.host.devices.tap import ensure_tap_port, open_tap
from weave_cli.host.devices.uplink_filters import filter_uplink
from weave_cli.host.devices.veth import is_link_present
from weave_cli.host.system.sysctls import ensure_sysctls
from weave_cli.net.network_limit import Admitted, NetworkLimit
from weave_cli.net.networks import AUTOMATIC, Network
from weave_cli.router.datapath.forwarder.messages import (
    ForgetIsolatedNetwork,
    MacForgotten,
    MacLearned,
    MacWithdrawn,
    SetIsolatedNetwork,
)
from weave_cli.router.datapath.sleeve.process import SleeveProcess
from weave_cli.router.datapath.sleeve.tap_fdb import MacChange, TapFdb

log = logging.getLogger(__name__)


class TapPort:
    """A TAP device: its file descriptor, shared with the forwarder, and its forwarding entries."""

    def __init__(self, network: Network, find_admitted: Callable[[Network], Admitted]) -> None:
        self.network = network
        self._find_admitted = find_admitted
        self.fdb = TapFdb()
        self.descriptor: int | None = None
        self._entries: TapEntries | None = None

    async def open(self) -> None:
        """Create the device, or recreate it after it was removed. Raises HostError."""
        self.close()
        self.descriptor = await asyncio.to_thread(open_tap, name=self.network.tap)

    async def attach(self, mtu: int) -> None:
        """Add the device to the bridge and restore its forwarding entries. Raises HostError."""
        index = await asyncio.to_thread(self._ensure_port, mtu)
        if self._entries is not None:
            self._entries.close()
        self._entries = TapEntries(index)
        self.apply(MacChange(put=self.fdb.wanted()))

    def _ensure_port(self, mtu: int) -> int:
        name = self.network.tap
        bridge = self.network.bridge
        ensure_sysctls(self.network)
        if (admitted := self._find_admitted(self.network)) is not None:
            filter_uplink(name, admitted)
        port = ensure_tap_port(find_port_mtu(bridge, mtu), name=name, bridge=bridge)
        if port is None:
            raise HostError(f"the TAP device {name} was removed while it was being set up")
        return port.index

    def apply(self, change: MacChange) -> None:
        """Apply the change to the bridge. Does nothing before `attach`."""
        if self._entries is None:
            return
        try:
            self._entries.drop(change.drop)
            self._entries.put(change.put)
        except (HostError, OSError) as error:
            # The bridge or the device is gone. All entries are restored when it is recreated.
            log.warning("%s", error)

    def close(self) -> None:
        """Close the TAP device's descriptor. The device is gone once the forwarder has closed it too."""
        if self.descriptor is not None:
            os.close(self.descriptor)
        if self._entries is not None:
            self._entries.close()
        self.descriptor = self._entries = None


class TapPorts:
    """The TAP ports of all networks, and the forwarder's view of those networks."""

    def __init__(self, process: SleeveProcess, limit: NetworkLimit) -> None:
        self._process = process
        self._limit = limit
        #: The process inherits this one; the others are sent to it.
        self.automatic = TapPort(AUTOMATIC, self._find_admitted)
        self._ports = {AUTOMATIC.vni: self.automatic}
        self._members: Mapping[int, frozenset[PeerName]] = {}
        self._by_vxlan: set[PeerName] = set()

    async def set_networks(
        self, isolated: Collection[Network], changed: Collection[Network], mtu: int
    ) -> dict[Network, HostError]:
        """Set this host's networks, whose bridges exist already, and attach the `changed` ones.

        Returns the errors of those that failed.
        """
        for vni in self._ports.keys() - {network.vni for network in (AUTOMATIC, *isolated)}:
            self._ports.pop(vni).close()
            self._process.send(ForgetIsolatedNetwork(vni=vni))
        errors = {}
        for network in changed:
            try:
                if network.vni in self._ports and is_link_present(network.tap):
                    await self._ports[network.vni].attach(mtu)
                else:
                    await self._open(network, mtu)
            except HostError as error:
                log.error("isolated network %06x: %s", network.vni, error)
                errors[network] = error
        return errors

    def set_members(self, members: Mapping[int, frozenset[PeerName]]) -> None:
        """Set which other peers have each isolated network, by VNI."""
        before = self._members
        self._members = members
        for vni in self._ports:
            if members.get(vni) != before.get(vni):
                self._send_network(vni)

    def set_reached_by_vxlan(self, name: PeerName, is_reached: bool) -> None:
        (self._by_vxlan.add if is_reached else self._by_vxlan.discard)(name)
        for port in self._ports.values():
            port.apply(port.fdb.set_reached_by_vxlan(name, is_reached))

    def on_message(self, message: MacLearned | MacForgotten) -> None:
        if port := self._ports.get(message.vni):
            if isinstance(message, MacLearned):
                port.apply(port.fdb.learned(message.mac, message.peer, time.time()))
            else:
                port.apply(port.fdb.forgotten(message.mac))

    def forget_macs(self, peer: PeerName, macs: Mapping[int, Collection[bytes]]) -> None:
        """Forget these MAC addresses, by VNI, at `peer`, which may be the local peer."""
        for vni, withdrawn in macs.items():
            for mac in withdrawn:
                self._process.send(MacWithdrawn(mac=mac, peer=peer, vni=vni))

    def forget_all_macs(self, peers: Container[PeerName]) -> None:
        """Forget which MAC addresses are at these peers, until frames from them arrive."""
        for vni, port in self._ports.items():
            for mac, peer in port.fdb.find_at(peers).items():
                self._process.send(MacWithdrawn(mac=mac, peer=peer, vni=vni))

    def send_state(self) -> None:
        """Send all networks to a new process."""
        for vni, port in self._ports.items():
            self._send_network(vni, port.descriptor)

    def on_process_exit(self) -> None:
        """Remove the entries that the dead process had learned."""
        for port in self._ports.values():
            port.apply(port.fdb.clear())

    def close(self) -> None:
        for port in self._ports.values():
            port.close()

    def _find_admitted(self, network: Network) -> Admitted:
        return self._limit.find_admitted(network.key)

    async def _open(self, network: Network, mtu: int) -> None:
        if former := self._ports.pop(network.vni, None):
            former.close()
        port = TapPort(network, self._find_admitted)
        try:
            await port.open()
            await port.attach(mtu)
        except HostError:
            port.close()
            raise
        for name in self._by_vxlan:  # the port missed any updates while it was being opened
            port.fdb.set_reached_by_vxlan(name, True)
        self._ports[network.vni] = port
        self._send_network(network.vni, port.descriptor)

    def _send_network(self, vni: int, descriptor: int | None = None) -> None:
        if vni != AUTOMATIC.vni:
            members = self._members.get(vni, frozenset())
            self._process.send(SetIsolatedNetwork(vni=vni, members=members), descriptor)
