from __future__ import annotations

from contextlib import suppress

import pytest

from tests.fakes.mesh_nodes import features_of, make_node
from weave_cli.base.connection_failures import Failure, FailureCode
from weave_cli.base.errors import RemoteProtocolError
from weave_cli.base.peer_names import PeerName
from weave_cli.router.mesh.dialling.schedule import DirectTarget
from weave_cli.router.mesh.events import Dial
from weave_cli.router.mesh.node import MeshNode
from weave_cli.router.mesh.peers import Peer, TopologyLink
from weave_cli.router.mesh.topology_codec import encode_peers
from weave_cli.router.wire.messages import Gossip, Tag, encode_gossip

US, UID, HOST2 = PeerName(10), 1000, PeerName(2)
#: The peer list that is given on each of three hosts; we are the first.
TEXTS = ("host1", "host2", "host3")


@pytest.fixture
def node() -> MeshNode:
    return make_node(US, uid=UID)


def connect(node: MeshNode, *targets: DirectTarget) -> None:
    node.connect(targets, replace=False, now=0)


def connect_all(node: MeshNode) -> None:
    connect(node, *(DirectTarget(text, f"10.0.0.{number}") for number, text in enumerate(TEXTS, 1)))


def dials(node: MeshNode, now: float = 0.0) -> list[str]:
    """The addresses that the node dials by this time."""
    node.on_wake(now)
    addresses = []
    while (event := node.next_event()) is not None:
        if isinstance(event, Dial):
            addresses.append(event.address)
    return addresses


def connect_to_host2(node: MeshNode, conn_id: int, address: str, *, outbound: bool = True) -> None:
    features = features_of(HOST2, 2, nickname="host2")
    node.add_connection(conn_id, features, address=address, outbound=outbound, connection_uid=conn_id, now=0)


def reach_our_name(node: MeshNode, address: str, uid: int) -> None:
    """Let an attempt at the address reach a router with our own name."""
    with suppress(RemoteProtocolError):
        node.check_introduction(features_of(US, uid), address, True)
    node.dial_failed(address, Failure("rejected"), 0)


def test_count_hosts_excludes_ourselves(node: MeshNode) -> None:
    connect_all(node)
    dials(node)
    assert node.count_hosts(TEXTS) == 3, "our own address is not identified yet"
    reach_our_name(node, "10.0.0.1:6783", UID)
    assert node.count_hosts(TEXTS) == 2
    assert node.direct.unconnected() == ("host2", "host3")


def test_peer_with_our_name_counts_as_another_host(node: MeshNode) -> None:
    connect_all(node)
    dials(node)
    reach_our_name(node, "10.0.0.2:6783", UID + 1)
    assert node.count_hosts(TEXTS) == 3


def test_own_addresses_are_recognized_before_dialling(node: MeshNode) -> None:
    connect(
        node,
        DirectTarget("host1", "127.0.1.1", is_this_host=True),
        DirectTarget("host1:7000", "127.0.1.1:7000", is_this_host=True),
    )
    assert node.count_hosts(["host1"]) == 0
    assert node.count_hosts(["host1", "host1:7000"]) == 1, "another router may run on this host"


def test_host_with_two_names_is_counted_once(node: MeshNode) -> None:
    connect_all(node)
    connect(node, DirectTarget("10.0.0.2:6783", "10.0.0.2:6783"), DirectTarget("other", "192.168.0.2"))
    assert "192.168.0.2:6783" in dials(node, 1)
    texts = (*TEXTS, "10.0.0.2:6783", "other")
    assert node.count_hosts(texts) == 4, "by its address"
    connect_to_host2(node, 1, "10.0.0.2:6783")
    connect_to_host2(node, 2, "192.168.0.2:6783")
    assert node.count_hosts(texts) == 3, "by the peer that its addresses led to"


def test_forgotten_targets_still_count(node: MeshNode) -> None:
    connect_all(node)
    node.forget(["host2"], 0)
    assert node.count_hosts(TEXTS) == 3


def test_own_public_address_behind_nat_is_learned_from_peers(node: MeshNode) -> None:
    connect(node, DirectTarget("us", "192.0.2.1"), DirectTarget("host2", "192.0.2.2"))
    dials(node)
    node.dial_failed("192.0.2.1:6783", Failure("i/o timeout", FailureCode.DIAL_TIMEOUT), 0)
    assert node.count_hosts(["us", "host2"]) == 2
    connect_to_host2(node, 1, "192.0.2.2:40000", outbound=False)
    to_us = TopologyLink(remote=US, address="192.0.2.1:6783", outbound=True, established=True)
    update = encode_peers([Peer(name=HOST2, nickname="host2", uid=2, version=5, links=(to_us,))])
    node.receive(1, Tag.GOSSIP, encode_gossip(Gossip(channel="topology", source=HOST2, data=update)), 1)
    dials(node, 5)
    assert node.count_hosts(["us", "host2"]) == 1
    (status,) = [status for status in node.targets() if status.address == "192.0.2.1:6783"]
    assert (str(status.failure), status.next_try) == ("cannot connect to ourself", None)


def test_all_addresses_of_a_name_are_tried(node: MeshNode) -> None:
    connect(node, DirectTarget("h", "10.0.0.2", ("10.0.1.2",)))
    assert dials(node) == ["10.0.0.2:6783"], "only the first address is dialled at first"
    node.dial_failed("10.0.0.2:6783", Failure("refused", FailureCode.CONNECTION_REFUSED), 0)
    assert set(dials(node, 4.5)) == {"10.0.0.2:6783", "10.0.1.2:6783"}
    connect_to_host2(node, 1, "10.0.1.2:6783")
    node.dial_failed("10.0.0.2:6783", Failure("refused", FailureCode.CONNECTION_REFUSED), 5)
    assert dials(node, 200) == []
    assert node.direct.unconnected() == () and node.targets() == ()


def test_host_connected_from_any_of_its_addresses_is_not_dialled(node: MeshNode) -> None:
    connect_to_host2(node, 1, "10.0.1.2:40000", outbound=False)
    connect(node, DirectTarget("h", "10.0.0.2", ("10.0.1.2",)))
    assert dials(node) == [] and node.direct.unconnected() == ()


def test_newly_resolved_address_is_dialled(node: MeshNode) -> None:
    connect(node, DirectTarget("h", "10.0.0.2"))
    dials(node)
    node.dial_failed("10.0.0.2:6783", Failure("no route to host", FailureCode.UNREACHABLE), 0)
    node.update_addresses([DirectTarget("h", "10.0.0.7"), DirectTarget("unknown", "10.0.0.8")], 1)
    assert dials(node, 1) == ["10.0.0.7:6783"]
    assert dials(node, 200) == [], "neither the old address, nor the new one twice"
    assert node.direct.texts() == ("h",)
    node.forget(["h"], 201)
    assert node.direct.texts() == ()


def test_reordered_addresses_are_not_a_change(node: MeshNode) -> None:
    connect(node, DirectTarget("h", "10.0.0.2", ("10.0.1.2",)))
    dials(node)
    node.dial_failed("10.0.0.2:6783", Failure("refused", FailureCode.CONNECTION_REFUSED), 0)
    before = node.targets()
    node.update_addresses([DirectTarget("h", "10.0.1.2", ("10.0.0.2",))], 0)
    assert node.targets() == before


def test_ipv6_address_of_a_name_is_dialled_shortly_after_its_ipv4_address(node: MeshNode) -> None:
    node.connect([DirectTarget("host2", "10.0.0.2", others=("[2001:db8::2]",))], replace=False, now=1)
    assert dials(node, 1) == ["10.0.0.2:6783"]
    assert dials(node, 1.4) == dials(node, 3.9) == [], "the other router may just be busy"
    assert dials(node, 4.1) == ["[2001:db8::2]:6783"]
    assert [target.address for target in node.targets()] == ["10.0.0.2:6783"], "one host is listed once"


def test_ipv6_address_of_a_name_is_dialled_sooner_when_ipv4_fails(node: MeshNode) -> None:
    node.connect([DirectTarget("host2", "10.0.0.2", others=("[2001:db8::2]",))], replace=False, now=1)
    dials(node, 1)
    node.dial_failed("10.0.0.2:6783", Failure("no route to host", FailureCode.UNREACHABLE), 1)
    assert dials(node, 1.4) == ["[2001:db8::2]:6783"]


def test_ipv6_address_of_a_name_is_not_dialled_when_ipv4_answers(node: MeshNode) -> None:
    node.connect([DirectTarget("host2", "10.0.0.2", others=("[2001:db8::2]",))], replace=False, now=1)
    dials(node, 1)
    connect_to_host2(node, 1, "10.0.0.2:6783")
    assert [dials(node, now) for now in (1.3, 5, 100)] == [[], [], []]


@pytest.mark.parametrize(
    ("address", "is_dialled"), [("[2001:db8::3]:6783", True), ("[fe80::3%eth0]:6783", False)]
)
def test_discovered_ipv6_addresses_are_dialled_unless_link_local(
    node: MeshNode, address: str, is_dialled: bool
) -> None:
    connect_to_host2(node, 1, "10.0.0.2:40000", outbound=False)
    links = (
        TopologyLink(remote=US, address="10.0.0.1:6783", outbound=True, established=True),
        TopologyLink(remote=PeerName(3), address=address, outbound=True, established=True),
    )
    update = encode_peers([Peer(name=HOST2, nickname="host2", uid=2, version=5, links=links)])
    node.receive(1, Tag.GOSSIP, encode_gossip(Gossip(channel="topology", source=HOST2, data=update)), 1)
    assert dials(node, 5) + dials(node, 30) == [address] * is_dialled


def test_other_address_is_accepted_although_the_peer_is_lost_during_the_attempt(node: MeshNode) -> None:
    """Both sides fail over at once, and the peer closes the other connections in favour of ours."""
    other = "10.0.0.2:6783"
    features = features_of(HOST2, 2, extra={"OtherAddress": other})
    node.add_connection(1, features, address="[fd00::2]:40000", outbound=False, connection_uid=1, now=0)
    node.fail_over(frozenset({HOST2}), 5)
    assert dials(node, 5) == [other]
    node.connection_ended(1, Failure("closed"), 6)
    dials(node, 8)
    node.check_introduction(features, other, True)
    with pytest.raises(RemoteProtocolError, match="unknown remote name"):
        node.check_introduction(features_of(PeerName(3), 3), other, True)
