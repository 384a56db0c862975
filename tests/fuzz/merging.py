"""Messages on the gossip channel `merging`."""

from __future__ import annotations

from contextlib import suppress

from tests.fakes.mesh_nodes import peer_name
from tests.fakes.router_cores import RouterNetwork
from weave_cli.base.errors import RemoteProtocolError
from weave_cli.net.addresses import parse_cidr
from weave_cli.net.ipam_init import IpamInit
from weave_cli.router.ipam.merge.messages import MAX_LEVEL, Kind, Message, encode_message
from weave_cli.router.ipam.ring import Ring

_RANGE = "10.32.0.0/12"
_US, _OTHER = peer_name(1), peer_name(2)


def seeds() -> list[bytes]:
    ring = Ring(parse_cidr(_RANGE).network)
    ring.seed([_OTHER])
    return [
        encode_message(Message(kind=kind, seeds=(_US,), level=MAX_LEVEL, ring=sent, is_offered=True))
        for kind in Kind
        for sent in (None, ring)
    ]


def check(data: bytes) -> None:
    """A host always has a valid ring, and keeps its own while an address is in use."""
    for is_used in (False, True):
        network = RouterNetwork(1, whole=_RANGE, make_setup=lambda _: IpamInit(seeds=(_US,)))
        (station,) = network.add(1)
        core = network.cores[1]
        if is_used:
            network.run(1)
        with suppress(RemoteProtocolError):
            core.merging.on_broadcast(_OTHER, data, network.now)
            core.merging.on_gossip(data, network.now)
            core.merging.on_unicast(_OTHER, data, network.now)
        network.drain(station)
        network.run_for(1)
        core.allocator.ring.check()
        assert core.allocator.ring.entries and core.merging.complete_state(network.now)
        if is_used:
            assert core.allocator.ring.seeds == (_US,) and core.allocator.may_allocate()
            assert core.allocator.owned()
