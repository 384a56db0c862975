"""Plans the forwarding entries (FDB) of the VXLAN device from the current connections.

- The MAC address of a neighbour's VXLAN device points to that neighbour as soon as the connection starts, so
  that heartbeats arrive.
- The all-zeros address, which the kernel floods to, points to every neighbour that VXLAN reaches, except for
  relays. A relay forwards our broadcasts to others and needs their source peer, which VXLAN cannot carry, so
  the forwarder sends them there.
- Relays have an entry under an unused group address instead, so that the next run knows that VXLAN reaches
  them.

Kernels keep forwarding while a router restarts. So the entries of an ended connection, and those inherited
from our previous run, linger until they time out or are known to be wrong.
"""

from __future__ import annotations

from collections.abc import Collection, Container, Iterable, Mapping
from dataclasses import dataclass
from typing import Final

from weave_cli.base.peer_names import PeerName
from weave_cli.net.networks import AUTOMATIC, Network
from weave_cli.net.overlays import FLOOD_MAC, FdbEntry, Forwarding, TunnelPeer
from weave_cli.router.datapath.overlay.device_macs import heartbeat_mac, overlay_mac
from weave_cli.router.datapath.overlay.interface import Neighbour, VxlanMode
from weave_cli.router.datapath.vxlan.wireguard import is_tunnel_address

RELAY_MAC: Final = "03:77:65:76:65:72"
#: An entry for one of these says that VXLAN reaches its host.
_MARKS: Final = (FLOOD_MAC, RELAY_MAC)


@dataclass(slots=True)
class _Path:
    """The VXLAN path of one connection. It has a `tunnel_peer` once the neighbour's key has arrived."""

    neighbour: Neighbour
    works: bool = False
    has_ended: bool = False
    tunnel_peer: TunnelPeer | None = None


class ForwardingPlan:
    """The entries that connections need. Calls with an unknown `conn_id` are ignored."""

    def __init__(self) -> None:
        #: Neighbours that relay our broadcasts.
        self.relays: frozenset[PeerName] = frozenset()
        self._paths: dict[int, _Path] = {}
        self._inherited: frozenset[FdbEntry] = frozenset()
        self._inherited_hosts: dict[str, str] = {}

    def inherit(self, entries: Iterable[FdbEntry], hosts: Mapping[str, str] | None = None) -> None:
        """Keep the previous run's entries. `hosts` maps tunnel addresses to their hosts' IP addresses."""
        self._inherited = frozenset(entries)
        self._inherited_hosts = dict(hosts or {})

    def add(self, neighbour: Neighbour) -> None:
        self._paths[neighbour.conn_id] = _Path(neighbour)

    def admit(self, conn_id: int, peer: TunnelPeer) -> None:
        """Set or replace the neighbour's WireGuard key."""
        if path := self._paths.get(conn_id):
            path.tunnel_peer = peer

    def start_forwarding(self, conn_id: int) -> None:
        """Mark the path as working, and drop the peer's old addresses, which would duplicate broadcasts."""
        if path := self._paths.get(conn_id):
            path.works = True
            self.drop_lingering_peers({path.neighbour.name}, except_address=path.neighbour.address)

    def stop_forwarding(self, conn_id: int) -> None:
        """Mark the path as not working, overriding other connections and the previous run."""
        if path := self._paths.get(conn_id):
            for other in self._paths.values():
                tests_itself = other.neighbour.name != path.neighbour.name and not other.has_ended
                if other.neighbour.address == path.neighbour.address and not tests_itself:
                    other.works = False
            self._drop_inherited({path.neighbour.address})

    def end(self, conn_id: int) -> None:
        """Mark the connection as ended, so that its entries linger."""
        if path := self._paths.get(conn_id):
            path.has_ended = True

    def remove(self, conn_id: int) -> None:
        self._paths.pop(conn_id, None)

    def has_lingering_peers(self, names: Collection[PeerName]) -> bool:
        """Whether frames would go to one of these peers without a connection to it."""
        has_ended_path = any(path.neighbour.name in names for path in self._list_ended())
        return has_ended_path or bool(self._find_inherited_addresses(names))

    def drop_lingering_peers(self, names: Collection[PeerName], *, except_address: str = "") -> None:
        for path in self._list_ended():
            if path.neighbour.name in names and path.neighbour.address != except_address:
                self.remove(path.neighbour.conn_id)
        self._drop_inherited(self._find_inherited_addresses(names) - {except_address})

    def drop_lingering_address(self, address: str) -> None:
        for path in self._list_ended():
            if path.neighbour.address == address:
                self.remove(path.neighbour.conn_id)
        self._drop_inherited({address})

    def revoke_tunnel_access(self, host: str) -> None:
        """Drop all lingering entries of the peers that used the tunnel from this IP address."""
        ended = self._list_ended()
        at_host = (path for path in ended if path.tunnel_peer and path.tunnel_peer.endpoint[0] == host)
        names = {path.neighbour.name for path in at_host}
        for path in ended:
            if path.neighbour.name in names:
                self.remove(path.neighbour.conn_id)
        self._drop_inherited({address for address, ip in self._inherited_hosts.items() if ip == host})

    def list_connected(self) -> list[Neighbour]:
        return [path.neighbour for path in self._paths.values() if not path.has_ended]

    def vxlan_modes(self) -> dict[str, VxlanMode]:
        """What the kernel carries with these entries, by address; the default is nothing."""
        modes = dict.fromkeys(self._reached_addresses(), VxlanMode.EVERYTHING)
        return modes | dict.fromkeys(modes.keys() & self._relay_addresses(), VxlanMode.UNICAST)

    def connection_modes(self) -> dict[int, VxlanMode]:
        """What the kernel carries, by connection ID.

        Hosts behind one NAT share an address, at which VXLAN reaches only the one with the forwarded port.
        """
        by_address = self.vxlan_modes()
        reached = {path.neighbour.address: path.neighbour.name for path in self._paths.values() if path.works}
        modes = {}
        for end in self.list_connected():
            reaches_other = reached.get(end.address, end.name) != end.name
            mode = by_address.get(end.address, VxlanMode.NOTHING)
            modes[end.conn_id] = VxlanMode.NOTHING if reaches_other else mode
        return modes

    def wanted(self, network: Network = AUTOMATIC) -> Forwarding:
        """All entries. Of two connections to one peer, the later one receives the heartbeats."""
        reached = self._reached_addresses()
        relays = self._relay_addresses() if network.relays else ()
        floods = frozenset(FdbEntry(RELAY_MAC if ip in relays else FLOOD_MAC, ip) for ip in reached)
        if not network.is_automatic:  # the automatic network's heartbeats test the path for all networks
            return Forwarding(entries=floods, carried=reached)
        neighbours = [path.neighbour for path in self._paths.values()]
        heartbeats = {overlay_mac(neighbour.name): neighbour.address for neighbour in neighbours}
        inherited = {entry.mac: entry.address for entry in self._inherited if entry.mac not in _MARKS}
        return Forwarding(
            entries=floods | {FdbEntry(mac, address) for mac, address in (inherited | heartbeats).items()},
            carried=reached,
            heard=frozenset(heartbeat_mac(neighbour.name) for neighbour in neighbours),
        )

    def wanted_peers(self) -> dict[str, TunnelPeer | None]:
        """The WireGuard peers by tunnel address. None means: keep the peer that the previous run added.

        Of two connections to one peer, both ends prefer the key of a live one, then of the later one.
        """
        inherited = {entry.address: None for entry in self._inherited if is_tunnel_address(entry.address)}
        paths = sorted(self._paths.values(), key=lambda path: (not path.has_ended, path.neighbour.conn_id))
        return inherited | {path.neighbour.address: path.tunnel_peer for path in paths if path.tunnel_peer}

    def _list_ended(self) -> list[_Path]:
        return [path for path in self._paths.values() if path.has_ended]

    def _find_inherited_addresses(self, names: Collection[PeerName]) -> set[str]:
        """The inherited host addresses of these peers, identified by their heartbeat entries."""
        macs = {overlay_mac(name) for name in names} if self._inherited else set()
        return {entry.address for entry in self._inherited if entry.mac in macs}

    def _drop_inherited(self, addresses: Container[str]) -> None:
        self._inherited = frozenset(entry for entry in self._inherited if entry.address not in addresses)

    def _reached_addresses(self) -> frozenset[str]:
        ours = {path.neighbour.address for path in self._paths.values() if path.works}
        return frozenset(ours | {entry.address for entry in self._inherited if entry.mac in _MARKS})

    def _relay_addresses(self) -> frozenset[str]:
        """Inherited relays count as relays until the next routes arrive."""
        ours = {path.neighbour.address for path in self._paths.values() if path.neighbour.name in self.relays}
        return frozenset(ours | {entry.address for entry in self._inherited if entry.mac == RELAY_MAC})
