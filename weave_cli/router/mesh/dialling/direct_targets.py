"""The peers that the user specified: their addresses, and which host was found at each."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence

from weave_cli.base.connection_failures import SELF_CONNECTION
from weave_cli.base.host_port import host_of
from weave_cli.base.peer_names import PeerName
from weave_cli.router.mesh.dialling.schedule import DirectTarget, Targets
from weave_cli.router.mesh.local_peer import LocalPeer
from weave_cli.router.mesh.peers import Peer, PeerTable


class DirectTargets:
    """The targets by the text that the user gave. Change them through `MeshNode`, which then dials."""

    def __init__(self, local_peer: LocalPeer, peers: PeerTable, schedule: Targets, port: int) -> None:
        self._local_peer = local_peer
        self._peers = peers
        self._schedule = schedule
        self._port = port
        self._targets: dict[str, DirectTarget] = {}
        #: The UID of the router last seen at each address.
        self._uids: dict[str, int] = {}

    def add(self, targets: Sequence[DirectTarget], *, replace: bool, now: float) -> None:
        if replace:
            self._targets.clear()
        self._targets.update((target.text, target) for target in targets)
        self._schedule.try_now([target.dialled(self._port) for target in targets], now)

    def forget(self, texts: Iterable[str]) -> None:
        for text in texts:
            self._targets.pop(text, None)

    def update_addresses(self, target: DirectTarget) -> bool:
        """Apply a target's newly resolved addresses, and return whether they have changed."""
        known = self._targets.get(target.text)
        # Compared as sets, because resolvers vary the order.
        if known is None or set(known.addresses) == set(target.addresses):
            return False
        self._targets[target.text] = target
        return True

    def texts(self) -> tuple[str, ...]:
        """The targets as the user gave them, in that order."""
        return tuple(self._targets)

    # Addresses to dial

    def addresses(self) -> set[str]:
        return {address for target in self._targets.values() for address in target.all_dialled(self._port)}

    def unconnected_addresses(self) -> list[str]:
        return [address for target in self._find_unconnected() for address in target.all_dialled(self._port)]

    def list_fallbacks(self) -> dict[str, str]:
        """Map each IPv6 address of a dual-stack name to the name's first IPv4 address."""
        return {
            address: first
            for first, *others in (target.all_dialled(self._port) for target in self._targets.values())
            for address in others
            if address.startswith("[") and not first.startswith("[")
        }

    def list_later_addresses(self) -> set[str]:
        """The addresses that are tried after the first one of their name, except for fallbacks."""
        first = {target.dialled(self._port) for target in self._targets.values()}
        return self.addresses() - first - self.list_fallbacks().keys()

    def list_preferred(self, peers_by_address: Mapping[str, Peer]) -> set[str]:
        """The targets to dial although their peer is connected, since it is at an address no user chose."""
        hosts = set(map(host_of, self.addresses()))
        return {
            address
            for address, peer in peers_by_address.items()
            if (connection := self._local_peer.connection_to(peer.name))
            if connection.is_user_specified is False and host_of(connection.address) not in hosts
        }

    def retry_restarted_peers(self, peers_by_address: Mapping[str, Peer], now: float) -> None:
        """Redial once per restart of a peer, so that one that is always rejected is not dialled in a loop."""
        for address, peer in peers_by_address.items():
            if self._uids.get(address, peer.uid) != peer.uid:
                self._schedule.try_soon(address, now)
            self._uids[address] = peer.uid

    def give_up_own_addresses(self) -> None:
        """Stop dialling failing targets that turn out to be this host.

        Behind NAT we may be unable to reach our own public address, but other peers report reaching us.
        """
        failing = set(filter(self._schedule.has_only_failed, self.addresses()))
        if not failing:
            return
        links = (link for peer in self._peers for link in peer.links if link.outbound)
        for address in {link.address for link in links if link.remote == self._local_peer.name} & failing:
            self._schedule.give_up(address, self._local_peer.name, SELF_CONNECTION)

    # Hosts behind the targets

    def find_peers(self) -> dict[str, Peer]:
        """Map addresses to the peers of the mesh that were last seen there."""
        remotes = ((address, self._schedule.remote_of(address)) for address in self.addresses())
        return {
            address: self._peers[name]
            for address, name in remotes
            if name is not None and name in self._peers
        }

    def identify(self) -> dict[str, tuple[str, PeerName]]:
        """Map targets to the address and name of the peer that was last seen there."""
        inbound = {
            f"{link.address.rpartition(':')[0]}:{self._port}": link.remote
            for link in self._local_peer.connections
            if not link.outbound
        }
        return {
            text: (address, name)
            for text, target in self._targets.items()
            for address in reversed(target.all_dialled(self._port))
            if (name := self._schedule.remote_of(address) or inbound.get(address))
            if name != self._local_peer.name
        }

    def unconnected(self, *hosts: PeerName | str) -> tuple[str, ...]:
        """The targets without a connection, except this host. hosts: filter by peer name or IP."""
        return tuple(
            target.text
            for target in self._find_unconnected()
            if (remote := self._find_host(target)) != self._local_peer.name
            if not hosts or any(host in hosts for host in (remote, *map(host_of, target.addresses)))
        )

    def list_to_resolve(self) -> list[str]:
        """The targets without a connection, even if they lead to this host, as under a DNS blocker."""
        return [target.text for target in self._find_unconnected()]

    def count_hosts(self, texts: Iterable[str]) -> int:
        """Count the other hosts among these targets; a host may have several names.

        Targets that have since been forgotten count as one host each, so that a quorum cannot shrink.
        """
        hosts = {self._find_host(self._targets[text]) if text in self._targets else text for text in texts}
        return len(hosts - {self._local_peer.name})

    def _find_host(self, target: DirectTarget) -> PeerName | str:
        """The name of the peer found at a target, or its address if that is unknown."""
        us = self._local_peer.name
        addresses = target.all_dialled(self._port)
        if target.is_this_host and addresses[0].endswith(f":{self._port}"):
            return us
        # A host's name may also resolve to an address that every host has, such as that of Docker's bridge.
        elsewhere = [address for address in addresses if self._schedule.remote_of(address) != us]
        known = (name for name in map(self._schedule.remote_of, elsewhere) if name is not None)
        return next(known, elsewhere[0]) if elsewhere else us

    def _find_unconnected(self) -> Iterator[DirectTarget]:
        """Yield the targets without a connection. An inbound one counts only if the target has no port."""
        connections = self._local_peer.connections
        outbound = {connection.address for connection in connections if connection.outbound}
        inbound = {host_of(connection.address) for connection in connections if not connection.outbound}
        for target in self._targets.values():
            has_dialled_us = not target.has_port and not inbound.isdisjoint(map(host_of, target.addresses))
            if not has_dialled_us and outbound.isdisjoint(target.all_dialled(self._port)):
                yield target
