"""Which host is blamed for clock skew, and for how long."""

from __future__ import annotations

import pytest

from tests.fakes.mesh_reports import mesh_report
from tests.fakes.network import features_of, make_node, peer_name
from weave_cli.base.connection_failures import Failure
from weave_cli.base.errors import RemoteProtocolError
from weave_cli.cli.doctor.checks.connections import check_connections
from weave_cli.cli.doctor.checks.peers import check_clocks
from weave_cli.cli.doctor.peer_facts import PeerFacts
from weave_cli.router.mesh.node import MeshNode
from weave_cli.router_api.report.host_states import list_hosts

PEER = peer_name(2)


@pytest.mark.parametrize(
    ("connected", "refused", "reason", "where"),
    [
        (1, 1, "its clock is 2 h behind the other hosts'", "(there)"),
        (0, 2, "this host's clock is 2 h ahead of the other hosts'", "(here)"),
        (0, 1, "the clocks differ: this host's is 2 h ahead of that host's", "(where it is wrong)"),
    ],
)
def test_majority_decides_which_clock_is_wrong(connected: int, refused: int, reason: str, where: str) -> None:
    error = Failure.clock_skew(-7199).message
    report = mesh_report(1 + connected, dead_targets=["10.0.1.0:6783"])
    router = report["Router"]
    router["Connections"][-1]["Info"] = error
    router["RefusedHosts"] = [
        {"Address": f"10.0.1.{n}", "Refusal": error, "Seconds": 9} for n in range(refused)
    ]
    host = list_hosts(report)[0]
    *_, finding = check_connections(router, mtu=None, underlay_mtu=1500)
    assert host.reason == finding.why == reason
    assert host.fix == finding.fix and host.fix.endswith(where)


def test_doctor_blames_this_host_if_all_connected_peers_agree() -> None:
    peers = [PeerFacts(name=name, nickname=name, skew_s=-300.0) for name in "ab"]
    (finding,) = check_clocks(peers)
    assert finding.message == "this host's clock is 5 min ahead of those of 2 other hosts"
    assert finding.fix.endswith("(here)")


def connect(node: MeshNode, start: float, end: float, *, skew_s: int, reason: str = "EOF") -> None:
    features = features_of(PEER, 2, extra={"Clock": str(int(start) + skew_s)})
    node.add_connection(1, features, address="10.0.0.2:40000", outbound=False, connection_uid=1, now=start)
    node.connection_ended(1, reason, end)


def test_rejection_ends_when_the_peer_stays_connected_or_stays_away() -> None:
    node = make_node(peer_name(1))
    connect(node, 10, 10.1, skew_s=7200)
    assert node.rejections.current(11)[PEER].reason == Failure.clock_skew(7200).message
    assert node.rejections.current(600) == {}
    connect(node, 20, 40, skew_s=0)
    assert node.rejections.current(41) == {}


def test_clock_is_not_blamed_for_the_end_of_a_working_connection() -> None:
    node = make_node(peer_name(1))
    connect(node, 10, 100, skew_s=7200)  # without weaveDNS, clocks may differ
    assert node.rejections.current(101) == {}


def test_other_incompatibilities_are_rejections_too() -> None:
    node = make_node(peer_name(1))
    connect(node, 10, 10.1, skew_s=0, reason="IP allocation was seeded by different peers")
    assert list(node.rejections.current(11)) == [PEER]


@pytest.mark.parametrize(
    "data",
    [b"", b"\xff", b"[]", b'{"peers": 1}', b'{"peers": {"x": "y"}}', b'{"peers": {"7a:00:00:00:00:02": 1}}'],
)
def test_malformed_rejections_are_a_protocol_error(data: bytes) -> None:
    with pytest.raises(RemoteProtocolError):
        make_node(peer_name(1)).rejections.on_broadcast(PEER, data, 0)
