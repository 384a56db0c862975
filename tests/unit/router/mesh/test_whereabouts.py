"""The gossip channel `whereabouts`, and dialling the candidates that it leads to."""

from __future__ import annotations

import json

from tests.fakes.mesh_nodes import make_node
from weave_cli.base.connection_failures import Failure, FailureCode
from weave_cli.base.peer_names import PeerName
from weave_cli.router.mesh.dialling.candidates import Candidate, Candidates
from weave_cli.router.mesh.events import Dial
from weave_cli.router.mesh.whereabouts import Whereabouts


def message(*uids: int, version: int = 1, own: tuple[str, ...] = ()) -> bytes:
    host = {"version": version, "port": 6783, "public": ["203.0.113.7"], "own": own}
    return json.dumps({"nat": [{"uid": uid, **host} for uid in uids], "left": []}).encode()


def test_only_usable_addresses_of_the_newest_version_are_kept() -> None:
    channel = Whereabouts(1, set)
    channel.on_gossip(message(1, 2, version=2, own=("127.0.0.1", "169.254.0.9", "a.test", "10.0.0.2")), 0)
    assert channel.on_gossip(message(2, own=("10.0.0.3",)), 0) is None
    assert channel.find(2).own == ("10.0.0.2",)
    assert channel.find(1) is None


def test_state_is_limited_and_ends_with_its_router() -> None:
    channel = Whereabouts(1, lambda: {2})
    channel.on_gossip(message(*range(2, 2050)), 0)
    assert channel.on_gossip(message(5000), 0) is None
    channel.periodic_state(PeerName(2), 0)
    assert channel.find(2) and not channel.find(3)


def test_a_foreign_router_is_dialled_once_per_run_of_the_expected_peer() -> None:
    node = make_node(PeerName(1))
    address = "192.168.1.3:6783"
    for uid in (1, 2):
        now = 1000 * uid
        node.set_candidates(Candidates(addresses={address: Candidate(PeerName(2), uid)}), now)
        assert list(iter(node.next_event, None)) == [Dial(address)]
        node.dial_failed(address, Failure("", FailureCode.UNEXPECTED_PEER), now)
        node.on_wake(now + 900)
        assert node.next_event() is None
        assert not node.targets()
