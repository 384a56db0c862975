"""A Go router in a mesh whose other hosts are connected by IPv6. Its overlays have IPv4 only."""

from __future__ import annotations

from tests.interop.conftest import MakePeer
from tests.interop.peers import wait_for_mesh
from tests.kernel.harness.programs import eventually


def test_a_go_router_stays_in_a_mesh_that_uses_ipv6(make_peer: MakePeer) -> None:
    first, second, theirs = peers = make_peer("our"), make_peer("our"), make_peer("go")
    address, _, _ = (peer.host.add_ipv6() for peer in peers)
    first.start()
    second.start(options=(address,))
    wait_for_mesh(first, second)
    theirs.start(first)
    wait_for_mesh(*peers, timeout_s=90)
    assert second.states()[f"[{address}]:6783"] == "established"
    assert theirs.established_with() == {first.name, second.name}


def test_connecting_to_a_go_router_over_ipv6_suggests_ipv4(make_peer: MakePeer) -> None:
    ours, theirs = peers = make_peer("our"), make_peer("go")
    _, address = (peer.host.add_ipv6() for peer in peers)
    theirs.start()
    ours.start(options=(address,))
    eventually(lambda: "connect to its IPv4 address" in ours.connection_lines(), ours.log)
    assert "lowering the bridge's MTU" not in ours.log()
    ours.connect(theirs)
    wait_for_mesh(ours, theirs)
