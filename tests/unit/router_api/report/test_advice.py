"""Which host is blamed for clock skew."""

from __future__ import annotations

import pytest

from tests.fakes.mesh_reports import mesh_report
from weave_cli.base.connection_failures import Failure
from weave_cli.cli.doctor.checks.connections import check_connections
from weave_cli.cli.doctor.checks.peers import check_clocks
from weave_cli.cli.doctor.peer_facts import PeerFacts
from weave_cli.router_api.report.host_states import list_hosts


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
