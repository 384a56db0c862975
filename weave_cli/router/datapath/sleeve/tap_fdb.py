"""Plans the bridge's forwarding entries for its TAP port. No I/O.

The forwarder reports the peer of each MAC address. Addresses at peers that VXLAN reaches get no entry,
because the kernel learns them itself.
"""

from __future__ import annotations

from collections.abc import Container, Mapping
from dataclasses import dataclass

from weave_cli.base.peer_names import PeerName


@dataclass(frozen=True, slots=True)
class MacChange:
    """Entries to add and to remove; addresses are 6 bytes."""

    put: tuple[bytes, ...] = ()
    drop: tuple[bytes, ...] = ()


class TapFdb:
    """The reported addresses and the resulting entries. Each update returns the changes to apply."""

    def __init__(self) -> None:
        self._peer_by_mac: dict[bytes, PeerName] = {}
        self._seen: dict[bytes, float] = {}
        self._by_vxlan: set[PeerName] = set()

    def learned(self, mac: bytes, peer: PeerName, now: float) -> MacChange:
        """Record that the address is at `peer`. `now` is only for status output."""
        before = self._peer_by_mac.get(mac)
        self._peer_by_mac[mac] = peer
        self._seen[mac] = now
        if peer not in self._by_vxlan:
            # Even if the entry existed: another port may have taken it over.
            return MacChange(put=(mac,))
        was_ours = before is not None and before not in self._by_vxlan
        return MacChange(drop=(mac,)) if was_ours else MacChange()

    def forgotten(self, mac: bytes) -> MacChange:
        """Record that a MAC address is no longer at another peer."""
        before = self._peer_by_mac.pop(mac, None)
        self._seen.pop(mac, None)
        return MacChange() if before is None or before in self._by_vxlan else MacChange(drop=(mac,))

    def set_reached_by_vxlan(self, peer: PeerName, is_reached: bool) -> MacChange:
        """Record whether VXLAN reaches a peer, and return the entries to change.

        The MAC addresses of a peer that VXLAN reaches are not behind the TAP port.
        """
        if is_reached == (peer in self._by_vxlan):
            return MacChange()
        macs = tuple(mac for mac, at in self._peer_by_mac.items() if at == peer)
        if is_reached:
            self._by_vxlan.add(peer)
            return MacChange(drop=macs)
        self._by_vxlan.discard(peer)
        return MacChange(put=macs)

    def clear(self) -> MacChange:
        """Forget all addresses, after the forwarder has exited."""
        drop = self.wanted()
        self._peer_by_mac.clear()
        self._seen.clear()
        return MacChange(drop=drop)

    def wanted(self) -> tuple[bytes, ...]:
        return tuple(mac for mac, peer in self._peer_by_mac.items() if peer not in self._by_vxlan)

    def find_at(self, peers: Container[PeerName]) -> dict[bytes, PeerName]:
        """All addresses at these peers."""
        return {mac: peer for mac, peer in self._peer_by_mac.items() if peer in peers}

    def seen(self) -> Mapping[bytes, tuple[PeerName, float]]:
        """Each address with its peer and the time when it was learned."""
        return {mac: (peer, self._seen[mac]) for mac, peer in self._peer_by_mac.items()}
