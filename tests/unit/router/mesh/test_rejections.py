"""When a peer counts as rejected, and for how long."""

from __future__ import annotations

import pytest

from tests.fakes.mesh_nodes import features_of, make_node, peer_name
from weave_cli.base.connection_failures import Failure, FailureCode
from weave_cli.base.errors import RemoteProtocolError
from weave_cli.router.mesh.node import MeshNode

PEER = peer_name(2)
EOF_FAILURE = Failure("EOF")


def connect(node: MeshNode, start: float, end: float, *, skew_s: int, failure: Failure = EOF_FAILURE) -> None:
    features = features_of(PEER, 2, extra={"Clock": str(int(start) + skew_s)})
    node.add_connection(1, features, address="10.0.0.2:40000", outbound=False, connection_uid=1, now=start)
    node.connection_ended(1, failure, end)


def test_rejection_ends_when_the_peer_stays_connected_or_stays_away() -> None:
    node = make_node(peer_name(1))
    connect(node, 10, 10.1, skew_s=7200)
    assert node.rejections.current(11)[PEER].failure == Failure.clock_skew(7200)
    assert node.rejections.current(600) == {}
    connect(node, 20, 40, skew_s=0)
    assert node.rejections.current(41) == {}


def test_clock_is_not_blamed_for_the_end_of_a_working_connection() -> None:
    node = make_node(peer_name(1))
    connect(node, 10, 100, skew_s=7200)  # without weaveDNS, clocks may differ
    assert node.rejections.current(101) == {}


def test_other_incompatibilities_are_rejections_too() -> None:
    node = make_node(peer_name(1))
    connect(node, 10, 10.1, skew_s=0, failure=Failure("different seeds", FailureCode.SEED_MISMATCH))
    assert list(node.rejections.current(11)) == [PEER]


@pytest.mark.parametrize(
    "data",
    [b"", b"\xff", b"[]", b'{"peers": 1}', b'{"peers": {"x": "y"}}', b'{"peers": {"7a:00:00:00:00:02": 1}}'],
)
def test_malformed_rejections_are_a_protocol_error(data: bytes) -> None:
    with pytest.raises(RemoteProtocolError):
        make_node(peer_name(1)).rejections.on_broadcast(PEER, data, 0)
