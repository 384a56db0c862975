"""Plans the forwarding entries (FDB) of the VXLAN device from the current connections.

- The MAC address of a neighbour's VXLAN device leads to that neighbour as soon as the connection begins, so
that heartbeats arrive.
- The all-zeros address, to which the kernel floods, leads to every neighbour that VXLAN reaches, except for
relays. A relay passes our broadcasts on to others and has to know whose they are, which VXLAN cannot tell;
the sleeve process sends them there.
- Relays have an entry under an unused group address instead, so that the next run knows that VXLAN reaches
them.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Final

from weave_cli.base.names import PeerName
from weave_cli.net.networks import AUTOMATIC, Network
from weave_cli.net.overlays import FLOOD_MAC, FdbEntry, Forwarding, TunnelPeer
from weave_cli.router.datapath.overlay.device_macs import heartbeat_mac, overlay_mac
from weave_cli.router.datapath.overlay.interface import Neighbour, VxlanMode
from weave_cli.router.datapath.vxlan.wireguard import is_tunnel_address

RELAY_MAC: Final = "03:77:65:76:65:72"
_MARKS: Final = (FLOOD_MAC, RELAY_MAC)


class ForwardingPlan:
    """What the current connections need. Entries of a connection go when it ends, unless another one needs
    them.
    """

    def __init__(self) -> None:
        self._neighbours: dict[int, Neighbour] = {}
        self._carried: set[int] = set()
        self._ended: set[int] = set()
        #: Neighbours that pass our broadcasts on.
        self.relays: frozenset[PeerName] = frozenset()
        self._inherited: frozenset[FdbEntry] = frozenset()
        self._inherited_hosts: dict[str, str] = {}
        #: Those that VXLAN reaches through the tunnel, and have told us their key.
        self._admitted: dict[int, TunnelPeer] = {}

    def inherit(self, entries: Iterable[FdbEntry], hosts: Mapping[str, str] | None = None) -> None:
        """Keep the entries of an earlier run, which containers may be using, until a connection says
        otherwise. `hosts`: IP addresses of hosts by their address in the tunnel.
        """
        self._inherited = frozenset(entries)
        self._inherited_hosts = dict(hosts or {})

    def set_relays(self, names: frozenset[PeerName]) -> None:
        self.relays = names

    def add(self, neighbour: Neighbour) -> None:
        """A connection began."""
        self._neighbours[neighbour.conn_id] = neighbour

    def admit(self, conn_id: int, peer: TunnelPeer) -> None:
        """The neighbour told us its key, the first one or a new one."""
        if conn_id in self._neighbours:
            self._admitted[conn_id] = peer

    def expel(self, host: str) -> None:
        """The host at this IP address does not have the password: it loses what connections that ended, and
        earlier runs, left to it. It may have had another address before.
        """
        names = {
            self._neighbours[conn_id].name
            for conn_id in self._ended
            if conn_id in self._admitted and self._admitted[conn_id].endpoint[0] == host
        }
        for conn_id in self._ended_at(frozenset(names)):
            self.remove(conn_id)
        self._inherited = frozenset(
            entry for entry in self._inherited if self._inherited_hosts.get(entry.address) != host
        )

    def carry(self, conn_id: int) -> None:
        """VXLAN works on this connection; other addresses of that peer would get broadcasts twice."""
        if (neighbour := self._neighbours.get(conn_id)) is None:
            return
        self._carried.add(conn_id)
        names = frozenset({neighbour.name})
        for former in self._ended_at(names):
            if self._neighbours[former].address != neighbour.address:
                self.remove(former)
        left = self._inherited_at(names) - {neighbour.address}
        self._inherited = frozenset(entry for entry in self._inherited if entry.address not in left)

    def hold(self, conn_id: int) -> None:
        """VXLAN does not work, whatever earlier connections or runs found."""
        neighbour = self._neighbours.get(conn_id)
        if neighbour is not None:
            address = neighbour.address
            self._carried -= {one.conn_id for one in self._neighbours.values() if one.address == address}
            self._inherited = frozenset(entry for entry in self._inherited if entry.address != address)

    def end(self, conn_id: int) -> None:
        """The connection ended; its entries stay until `remove`, or until others lead there."""
        self._ended.add(conn_id)

    def remove(self, conn_id: int) -> None:
        """Remove everything that a connection needed; unknown ones are ignored."""
        self._neighbours.pop(conn_id, None)
        self._carried.discard(conn_id)
        self._ended.discard(conn_id)
        self._admitted.pop(conn_id, None)

    def lingers(self, names: frozenset[PeerName]) -> bool:
        """Whether frames would go to one of these peers without a connection to it."""
        return bool(self._ended_at(names) or self._inherited_at(names))

    def leave(self, names: frozenset[PeerName]) -> None:
        """These peers are reachable through others: drop entries for them that have no connection."""
        for conn_id in self._ended_at(names):
            self.remove(conn_id)
        left = self._inherited_at(names)
        self._inherited = frozenset(entry for entry in self._inherited if entry.address not in left)

    def vxlan_modes(self) -> dict[str, VxlanMode]:
        """What the kernel carries with these entries, by address; to others, nothing."""
        modes = dict.fromkeys(self._carried_addresses(), VxlanMode.EVERYTHING)
        return modes | dict.fromkeys(modes.keys() & self._relay_addresses(), VxlanMode.UNICAST)

    def wanted(self, network: Network = AUTOMATIC) -> Forwarding:
        """All entries. Of two connections to one peer, the later one receives the heartbeats."""
        carried = self._carried_addresses()
        relays = self._relay_addresses() if network.relays else ()
        floods = frozenset(FdbEntry(RELAY_MAC if one in relays else FLOOD_MAC, one) for one in carried)
        if not network.is_automatic:  # its heartbeats prove the path for all networks
            return Forwarding(entries=floods, carried=carried)
        beats = {overlay_mac(one.name): one.address for one in self._neighbours.values()}
        inherited = {one.mac: one.address for one in self._inherited if one.mac not in _MARKS}
        return Forwarding(
            entries=floods | {FdbEntry(mac, address) for mac, address in (inherited | beats).items()},
            carried=carried,
            heard=frozenset(heartbeat_mac(one.name) for one in self._neighbours.values()),
        )

    def wanted_peers(self) -> dict[str, TunnelPeer | None]:
        """Who may use the tunnel, by address there; None: whoever had that address in an earlier run.

        Of two connections to one peer, both ends take the key of the one that lives, and of the later one.
        """
        peers: dict[str, TunnelPeer | None] = {
            entry.address: None for entry in self._inherited if is_tunnel_address(entry.address)
        }
        for conn_id in sorted(self._admitted, key=lambda one: (one not in self._ended, one)):
            peers[self._neighbours[conn_id].address] = self._admitted[conn_id]
        return peers

    def _ended_at(self, names: frozenset[PeerName]) -> list[int]:
        return [one for one in self._ended if one in self._neighbours and self._neighbours[one].name in names]

    def _inherited_at(self, names: frozenset[PeerName]) -> set[str]:
        """Host addresses: the entry for heartbeats tells to whom it belonged."""
        macs = {overlay_mac(name) for name in names} if self._inherited else set()
        return {entry.address for entry in self._inherited if entry.mac in macs}

    def _carried_addresses(self) -> frozenset[str]:
        ours = {self._neighbours[conn_id].address for conn_id in self._carried}
        return frozenset(ours | {entry.address for entry in self._inherited if entry.mac in _MARKS})

    def _relay_addresses(self) -> frozenset[str]:
        """It is unknown whether inherited ones are still relays; the next routes will tell."""
        ours = {one.address for one in self._neighbours.values() if one.name in self.relays}
        return frozenset(ours | {entry.address for entry in self._inherited if entry.mac == RELAY_MAC})
