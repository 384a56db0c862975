"""IPAM messages, sent to an allocator with a ring and to one without."""

from __future__ import annotations

from tests.fakes.allocators import FakeAllocatorMesh
from tests.fuzz.seeds import recorded, with_choice
from weave_cli.base.errors import RemoteProtocolError
from weave_cli.base.peer_names import PeerName
from weave_cli.net.addresses import parse_cidr
from weave_cli.router.ipam.messages import UnicastKind, decode_state, encode_reserve_request
from weave_cli.router.ipam.operations import PendingAllocation
from weave_cli.router.ipam.reserve_policy import Demand
from weave_cli.router.ipam.reserves import Reserves

_THEIRS = PeerName(0x7A0000000002)


def seeds() -> list[bytes]:
    subnet = parse_cidr("10.32.8.0/24")
    request = bytes([UnicastKind.SPACE_REQUEST]) + encode_reserve_request(
        subnet.usable, {subnet: Demand(12, keep=8)}
    )
    return with_choice([*recorded("ipam-messages"), request], 6)


def check(data: bytes) -> None:
    choice = data[0] % 6 if data else 0
    mesh = FakeAllocatorMesh(1, whole="10.32.0.0/12")
    peer = mesh.add(1)
    if choice >= 3:
        peer.allocate("c1")
        mesh.deliver()
    mesh.add(2)
    peer.allocator.reserves = Reserves(peer.name, peer.allocator, is_observer=False, count_peers=lambda: 2)
    try:
        match choice % 3:
            case 0:
                peer.allocator.exchange.on_gossip(data[1:], mesh.now)
            case 1:
                peer.allocator.exchange.on_broadcast(_THEIRS, data[1:], mesh.now)
            case 2:
                peer.allocator.exchange.on_unicast(_THEIRS, data[1:], mesh.now)
    except RemoteProtocolError:
        pass
    peer.allocator.allocate(
        PendingAllocation(99, "c2", parse_cidr("10.32.0.0/12"), is_container=True), mesh.now
    )
    peer.allocator.on_wake(mesh.now + 60)
    while peer.allocator.next_event():
        pass
    decode_state(peer.allocator.sender.encode_state(mesh.now))
