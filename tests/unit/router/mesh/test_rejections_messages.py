from __future__ import annotations

import json

import pytest

from tests.unit.router.mesh.node_driver import add, new_node
from weave_cli.base.connection_failures import Failure, FailureCode, MergeObstacle, MeshSide, MeshSides
from weave_cli.base.errors import RemoteProtocolError
from weave_cli.base.peer_names import PeerName
from weave_cli.router.mesh.rejections import CHANNEL, Rejections, explain_address_conflict
from weave_cli.router.wire.messages import Tag, decode_gossip

_SIDES = MeshSides(MeshSide(2, MergeObstacle.IN_USE), MeshSide(3, MergeObstacle.IN_USE), True)


def receive(data: bytes) -> list[Failure]:
    rejections = Rejections(lambda name: False)
    rejections.on_broadcast(PeerName(1), data, 0.0)
    return [rejection.failure for rejection in rejections.current(0.0).values()]


def encode(row: object) -> bytes:
    return json.dumps({"peers": {"7a:00:00:00:00:02": row}}).encode()


@pytest.mark.parametrize(
    ("failure", "is_broadcast"),
    [
        (Failure.clock_skew(-7200), True),
        (Failure("any text", FailureCode.SEED_MISMATCH), True),
        (Failure("any text", FailureCode.SEED_MISMATCH, sides=_SIDES), True),
        (Failure("seeded by different peers", FailureCode.OTHER), False),
    ],
)
def test_only_the_code_decides_what_is_broadcast(failure: Failure, is_broadcast: bool) -> None:
    node = new_node()
    add(node, 1, 2)
    add(node, 2, 3)
    node.connection_ended(1, failure, 1.0)
    broadcasts = [
        decode_gossip(payload) for tag, payload in node.send_pending(2, 1.0) if tag == Tag.BROADCAST
    ]
    received = [receive(message.data) for message in broadcasts if message.channel == CHANNEL]
    assert received == ([[failure]] if is_broadcast else [])


def test_report_of_a_peer_about_itself_does_not_circulate() -> None:
    rejections, blocked = Rejections(lambda name: True), PeerName(2)
    data = decode_gossip(explain_address_conflict(blocked, 0.0)).data
    assert rejections.on_broadcast(blocked, data, 0.0)
    assert rejections.on_broadcast(blocked, data, 1.0) is None
    assert rejections.find_explanation(blocked, 1.0), "it still explains a newer connection's end"
    assert rejections.on_broadcast(PeerName(3), data, 1.0), "another router's report"
    assert rejections.on_broadcast(blocked, data, 30.0), "a later attempt"


def test_unknown_codes_and_keys_are_accepted() -> None:
    assert receive(encode({"code": "new", "message": "text", "skew": None, "extra": 1})) == [Failure("text")]


@pytest.mark.parametrize(
    "row",
    [
        "text",
        {"code": 1, "message": "", "skew": None},
        {"code": "clock-skew", "message": "", "skew": "1"},
        {"code": "clock-skew", "message": "", "skew": 10**400},
        {"code": "seed-mismatch", "message": "", "skew": None, "meshes": [1, 2, True]},
    ],
)
def test_malformed_failure_is_a_protocol_error(row: object) -> None:
    with pytest.raises(RemoteProtocolError):
        receive(encode(row))
