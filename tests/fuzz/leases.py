"""Messages of the gossip channel `leases`, sent to an ephemeral host and to a permanent one."""

from __future__ import annotations

from contextlib import suppress

from tests.fakes.allocators import FakeAllocatorMesh
from tests.fakes.directory import NullChannel
from tests.fuzz.seeds import with_choice
from tests.sim.lease_network import LeaseHost
from weave_cli.base.errors import RemoteProtocolError
from weave_cli.base.peer_names import PeerName
from weave_cli.net.addresses import parse_cidr
from weave_cli.router.ipam.leases.messages import Ballot, Kind, Lease, Message, decode_message, encode_message
from weave_cli.router.ipam.leases.own_lease import Leases
from weave_cli.router.ipam.ring import Entry, Ring

_WHOLE = parse_cidr("10.32.0.0/24")
_US = FakeAllocatorMesh(1).add(1).name
_THEIRS = PeerName(_US + 1)


def seeds() -> list[bytes]:
    ring = Ring(_WHOLE.network, [Entry(token=_WHOLE.address, peer=_THEIRS, version=2000)])
    messages = [
        Message(
            kind=kind,
            host=host,
            ballot=Ballot(number, _THEIRS),
            accepted=Ballot(number, _THEIRS),
            lease=Lease(seconds=10, voters=frozenset({_US}), change=change),
            is_forced=change is None,
        )
        for kind in Kind
        for host in (_US, _THEIRS)
        for number, change in ((2, ring), ((1 << 62) - 1, None))
    ]
    return with_choice([*map(encode_message, messages)], 4)


def check(data: bytes) -> None:
    """The timers keep working, and what was stored can be read again."""
    choice = data[0] % 4 if data else 0
    mesh, host = FakeAllocatorMesh(1, whole=str(_WHOLE)), LeaseHost()
    peer = mesh.add(1)
    peer.allocate("c1")
    leases = Leases(
        name=_US,
        seconds=10 * (choice // 2),
        allocator=peer.allocator,
        store=host,
        uptime=lambda: mesh.now,
        is_known=_US.__eq__,
        is_reachable=_US.__eq__,
        is_refused=lambda _: False,
        listener=host,
    )
    peer.allocator.lease = leases
    leases.channel = NullChannel()
    leases.on_wake(mesh.now)
    with suppress(RemoteProtocolError):
        (leases.on_unicast if choice % 2 else leases.on_broadcast)(_THEIRS, data[1:], mesh.now)
    for _ in range(3):
        mesh.now += 20
        leases.on_wake(mesh.now)
        leases.view()
    for record in host.load_leases():
        decode_message(record)
