"""Connection targets: set at launch or later, and invalid, unreachable or incompatible peers."""

from __future__ import annotations

import pytest

from tests.lab.checks import until
from tests.lab.hosts import LabHost
from tests.lab.operations import connections, established, start, wait_for_connections

TwoHosts = tuple[LabHost, LabHost]
ThreeHosts = tuple[LabHost, LabHost, LabHost]


@pytest.mark.smoke
@pytest.mark.full
def test_connect_and_forget_update_the_targets(three_hosts: ThreeHosts) -> None:
    host1, host2, host3 = three_hosts
    for host in three_hosts:
        host.run("weave launch-router --no-discovery", timeout=120)
    host1.run("weave connect $HOST2")
    wait_for_connections(host1, 1)
    assert _targets(host1) == [host2.ip]
    host1.run("weave connect $HOST3:6783")
    wait_for_connections(host1, 2)
    assert sorted(_targets(host1)) == sorted([host2.ip, f"{host3.ip}:6783"])
    host1.run("weave connect --replace $HOST2")
    assert _targets(host1) == [host2.ip]
    host1.run("weave forget $HOST2")
    assert _targets(host1) == []
    wait_for_connections(host1, 2)  # forgetting a peer does not close its connection
    host2.run("weave stop-router")
    until(
        lambda: [line for line in _lines(host1) if host2.ip in line] == [], 30, "the forgotten peer is gone"
    )
    refused = host1.sh("weave connect nowhere.invalid")
    assert refused.status == 1
    assert "lookup nowhere.invalid" in refused.stderr


def test_a_peer_whose_name_is_unknown_stops_the_launch(host: LabHost) -> None:
    refused = host.sh("weave launch nowhere.invalid", timeout=120)
    assert refused.status == 1
    assert "lookup nowhere.invalid" in refused.stderr
    assert refused.stdout == ""
    assert host.run("docker ps -aq") == ""
    assert host.run("docker network ls -q --filter type=custom") == ""
    with host.terminal("weave launch") as terminal:
        assert terminal.wait_for_end() == 0
    assert f"On other hosts: weave launch {host.ip}\n" in terminal.seen
    assert host.run("weave status targets") == ""


def test_unreachable_peer_is_shown_with_a_reason_and_connects_later(two_hosts: TwoHosts) -> None:
    host1, host2 = two_hosts
    host1.run("weave launch-router $HOST2 $HOST9", timeout=120)
    until(lambda: len(_lines(host1)) == 2, 30, "both targets are shown")

    def reasons() -> dict[str, str]:
        return {entry["Address"]: entry["Info"] for entry in connections(host1) if entry["State"] == "failed"}

    until(
        lambda: "connection refused" in reasons().get(f"{host2.ip}:6783", ""),
        30,
        "the refused connection is shown",
    )
    until(lambda: ", retry: " in reasons().get(f"{host2.ip}:6783", ""), 30, "the next attempt is shown")
    until(
        lambda: any("no route to host" in text for text in reasons().values()), 30, "the other has no route"
    )
    host2.run("weave launch-router", timeout=120)
    until(lambda: established(host1) == 1 and established(host2) == 1, 30, "the late peer connects")


def test_peer_with_another_range_is_refused_and_both_report_why(two_hosts: TwoHosts) -> None:
    host1, host2 = two_hosts
    host1.run("weave launch-router", timeout=120)
    host1.run("weave expose")
    host2.run("weave launch-router --ipalloc-range 10.50.0.0/16", timeout=120)
    host2.run("weave expose")
    host2.run("weave connect $HOST1")
    reason = "Incompatible IP allocation ranges (received: 10.32.0.0/12, ours: 10.50.0.0/16)"
    until(lambda: reason in host2.run("weave status connections"), 30, "the reason is shown")
    until(lambda: established(host1) == 0, 30, "the connection is closed")
    until(
        lambda: "incompatible ip allocation ranges" in host1.run("docker logs weave 2>&1").lower(),
        30,
        "the other host logs the reason",
    )


def test_peers_wait_for_a_majority_before_the_first_address(two_hosts: TwoHosts) -> None:
    host1, host2 = two_hosts
    host1.run("weave launch --init-peer-count 3", timeout=120)
    waiting = host1.sh("docker run --rm --net=weave busybox true")
    assert waiting.status == 125
    assert "awaiting consensus (quorum: 2, known: 1)" in waiting.stderr
    launched = f"weave launch --init-peer-count 3 {host1.ip}"
    host2.run(launched, timeout=120)
    assert start(host2, "second")
    assert start(host1, "first")


def _targets(host: LabHost) -> list[str]:
    return host.run("weave status targets").split()


def _lines(host: LabHost) -> list[str]:
    return host.run("weave status connections").splitlines()
