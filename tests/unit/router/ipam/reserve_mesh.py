"""Allocators with reserves, of which the first owns the whole range."""

from tests.fakes.allocators import FakeAllocatorMesh
from weave_cli.base.peer_names import PeerName
from weave_cli.net.addresses import Cidr, parse_cidr
from weave_cli.net.ipam_init import IpamInit
from weave_cli.router.ipam.reserves import Reserves

_FOUNDER = PeerName(0x7A0000000001)


class ReserveMesh(FakeAllocatorMesh):
    """Addresses are given and returned as their offsets in the one network."""

    def __init__(self, subnet, *, ip_range=None, seed=1):
        super().__init__(seed, whole="10.32.0.0/12")
        self.subnet = parse_cidr(subnet)
        self.ip_ranges = {self.subnet: parse_cidr(ip_range)} if ip_range else {}

    def join(self, *, has_reserves=True, knows_ip_range=True):
        peer = self.add(len(self.peers) + 1, IpamInit(seeds=(_FOUNDER,)))
        self._set_up(peer, has_reserves=has_reserves, knows_ip_range=knows_ip_range)
        return peer

    def restart(self, peer):
        peer.start()
        self._set_up(peer, has_reserves=True, knows_ip_range=True)

    def _set_up(self, peer, *, has_reserves, knows_ip_range):
        if has_reserves:
            peer.allocator.reserves = Reserves(
                peer.name, peer.allocator, is_observer=False, count_peers=lambda: len(self.peers)
            )
        ip_ranges = self.ip_ranges if knows_ip_range else {}
        peer.allocator.set_network_parts([self.subnet.network], self.now, ip_ranges)
        self.gossip()
        self.wait(10)

    def run(self, peer, subnet=None, *, within_s=0.01):
        """Request an automatic address; None if there is none in time."""
        request = peer.allocate(f"auto{self.next_number()}", subnet or self.subnet)
        self.wait(within_s)
        peer.allocator.cancel(request)
        cidr = peer.answers.get(request)
        return cidr and cidr.address - self.subnet.address

    def run_and_remove(self, peer, offset):
        """Use a fixed address for a moment. Returns whether it was granted."""
        cidr = Cidr(self.subnet.address + offset, self.subnet.prefix_len)
        request = peer.claim("fixed", str(cidr))
        self.wait(0.01)
        peer.allocator.cancel(request)
        is_granted = peer.answers.get(request) == cidr
        if is_granted:
            peer.delete("fixed")
        return is_granted

    def list_free(self, peer):
        free = peer.allocator.pool.list_free([self.subnet.usable])
        return [address - self.subnet.address for part in free for address in range(part.start, part.end)]
