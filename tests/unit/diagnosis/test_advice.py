"""Which host is blamed for a problem, and what it is told to do."""

from __future__ import annotations

import pytest

from tests.advice import decided
from tests.fakes.mesh_reports import NO_ROUTE, NO_ROUTER, failed_target, mesh_report, refused_host
from weave_cli.base.connection_failures import Failure, FailureCode
from weave_cli.cli.doctor.checks.peers import check_clocks
from weave_cli.cli.doctor.peer_facts import PeerFacts
from weave_cli.diagnosis.advice import advise_on_wireguard, explain_failure
from weave_cli.diagnosis.host_states import list_hosts
from weave_cli.diagnosis.mesh import check_connections


@pytest.mark.parametrize(
    ("connected", "refused", "reason", "where"),
    [
        (1, 1, "its clock is 2 h behind the other hosts'", "On that host"),
        (0, 2, "this host's clock is 2 h ahead of the other hosts'", "On this host"),
        (0, 1, "the clocks differ: this host's is 2 h ahead of that host's", "is wrong"),
    ],
)
def test_majority_decides_which_clock_is_wrong(connected: int, refused: int, reason: str, where: str) -> None:
    failure = Failure.clock_skew(-7199)
    report = mesh_report(1 + connected)
    router = report["Router"]
    router["Connections"].append(failed_target("10.0.1.0:6783", failure))
    router["RefusedHosts"] = [refused_host(f"10.0.1.{n}", failure, 9) for n in range(refused)]
    host = list_hosts(report)[0]
    *_, finding = check_connections(router)
    assert host.reason == finding.why == reason
    assert host.fix == finding.fix and decided(host.fix, where)


def test_doctor_blames_this_host_if_all_connected_peers_agree() -> None:
    peers = [PeerFacts(name=name, nickname=name, skew_s=-300.0) for name in "ab"]
    (finding,) = check_clocks(peers)
    assert finding.message == "this host's clock is 5 min ahead of those of 2 other hosts"
    assert decided(finding.fix, "Here")


@pytest.mark.parametrize(
    ("release", "is_old"), [("5.4.0-42-generic", True), ("5.10.0", False), ("7.3.0", False)]
)
def test_only_old_kernels_are_told_to_upgrade_for_wireguard(release: str, is_old: bool) -> None:
    assert ("Linux 5.6" in str(advise_on_wireguard(release))) == is_old


@pytest.mark.parametrize(
    ("hosts", "targets", "is_here"), [(1, ["a"], True), (1, [], False), (2, ["a"], False)]
)
def test_only_a_joining_host_is_reset(hosts: int, targets: list[str], is_here: bool) -> None:
    message = "Incompatible IP allocation ranges (received: 10.1.0.0/16, ours: 10.2.0.0/16)"
    router = mesh_report(hosts)["Router"]
    router["Targets"] = targets
    advice = explain_failure(Failure(message, FailureCode.RANGE_MISMATCH), "a", router, ())
    assert advice is not None and not advice.fix.commands
    assert decided(advice.fix, "On this host" if is_here else "On that host").startswith("weave reset")
    assert f"--ipalloc-range=10.{1 if is_here else 2}.0.0/16" in str(advice.fix)


@pytest.mark.parametrize(
    ("targets", "argument"),
    [
        (["nas"], "NAME"),
        (["10.0.0.3", "nas.example.com:6783"], "NAME"),
        (["nas", "10.0.0.2"], "10.0.0.2:6783"),
        (["10.0.0.3", "[2001:db8::3]:7000"], "10.0.0.2:6783"),
    ],
)
def test_target_that_was_given_by_name_is_forgotten_by_name(targets: list[str], argument: str) -> None:
    router = mesh_report(1)["Router"]
    router["Targets"] = targets
    advice = explain_failure(NO_ROUTER, "10.0.0.2:6783", router, ())
    assert advice is not None
    assert str(advice.fix).partition("weave forget ")[2].split()[0] == argument


@pytest.mark.parametrize(
    ("address", "port"), [("10.0.0.2:7000", 7000), ("2001:db8::2", 6783), ("10.0.0.2:{x}", 6783)]
)
def test_port_to_open_is_the_one_that_is_dialled(address: str, port: int) -> None:
    advice = explain_failure(NO_ROUTE, address, mesh_report(1)["Router"], ())
    assert advice is not None
    assert f"TCP port {port} " in advice.meaning
    assert f"TCP port {port} " in str(advice.fix)
