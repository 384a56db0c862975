"""Data paths with both overlays: which one is used, and when they switch."""

from __future__ import annotations

import os
import re
import signal
import time
from collections.abc import Callable
from typing import Any

import pytest

from tests.kernel.harness.datapath_traffic import exchange, stream
from tests.kernel.harness.datapaths import DataPathProcess, join, wait_for_overlay
from tests.kernel.harness.namespaces import Host, Underlay
from tests.kernel.harness.programs import eventually
from weave_cli.net.overlays import FLOOD_MAC
from weave_cli.router.datapath.vxlan.connection import ESTABLISH_TIMEOUT_S

Launch = Callable[..., DataPathProcess]

VXLAN_PORT, SLEEVE_PORT = 6784, 6783
#: The MTU of sleeve on a path with MTU 1500.
SLEEVE_MTU = 1438
#: The MTU of a path with a black hole. Close to 1500, so that few of sleeve's probes have to time out.
NARROW = 1496
_IP_MTU_DISCOVER, _IP_PMTUDISC_DO, _IP_MTU = 10, 2, 14


def wait_for_mtu(
    datapath: DataPathProcess, mtu: int, *, conn: int = 1, within_s: float = 10
) -> dict[str, Any]:
    deadline = time.monotonic() + within_s
    while (attributes := datapath.attributes(conn)).get("mtu") != mtu:
        assert time.monotonic() < deadline, attributes
        time.sleep(0.05)
    return attributes


def flooded(host: Host) -> set[str]:
    """Addresses to which the kernel floods."""
    lines = host.run("bridge fdb show dev weave-vxlan").splitlines()
    return {line.split()[2] for line in lines if line.startswith(FLOOD_MAC)}


def test_vxlan_is_used_with_sleeve_on_standby(underlay: Underlay, launch: Launch) -> None:
    one, two = underlay.host(), underlay.host()
    here, there = launch(one), launch(two)
    join(here, there, 1)
    for datapath in (here, there):
        datapath.wait_for("established")
        assert wait_for_overlay(datapath, "vxlan") == {
            "event": "attributes",
            "conn": 1,
            "name": "vxlan",
            "mtu": 1450,
        }
    exchange(one.container(), two.container(), "10.32.2.1")
    for host in (one, two):
        host.block_udp(VXLAN_PORT)
    attributes = wait_for_overlay(here, "sleeve")
    assert attributes["mtu"] == SLEEVE_MTU, "measured while VXLAN was in use"


def test_sleeve_is_used_and_the_reason_reported_if_vxlan_is_blocked_from_the_start(
    underlay: Underlay, launch: Launch
) -> None:
    one, two = underlay.host(), underlay.host()
    two.block_udp(VXLAN_PORT)
    here, there = launch(one), launch(two)
    join(here, there, 1)
    for datapath in (here, there):
        datapath.wait_for("established", timeout_s=ESTABLISH_TIMEOUT_S)
        wait_for_overlay(datapath, "sleeve", within_s=1)
    client, server = one.container(), two.container()
    exchange(client, server, "10.32.2.1")
    eventually(lambda: len(here.attributes(1)) + len(there.attributes(1)) >= 10, lambda: "no reasons")
    # 5 s, and longer on a busy machine.
    assert re.fullmatch(
        r"our heartbeats to UDP port 6784 of host2 did not arrive for \d+ s: "
        r"is the port blocked at 10.205.2.1\?",
        wait_for_mtu(here, SLEEVE_MTU)["vxlan"],
    )
    assert re.fullmatch(
        r"no heartbeats through UDP port 6784 from host1 for \d+ s: is the port blocked\?",
        wait_for_mtu(there, SLEEVE_MTU)["vxlan"],
    )
    eventually(lambda: flooded(one) == flooded(two) == set(), lambda: "VXLAN still floods")
    exchange(client, server, "10.32.2.1")
    with stream(client, server, "10.32.2.1") as running:
        running.wait_for_progress()
        two.unblock_udp(VXLAN_PORT)
        for datapath in (here, there):
            wait_for_overlay(datapath, "vxlan")
        eventually(
            lambda: (flooded(one), flooded(two)) == ({two.address}, {one.address}),
            lambda: "VXLAN does not flood",
        )
        running.wait_for_progress()
    exchange(client, server, "10.32.2.1")
    assert here.unexpected() == there.unexpected() == []


@pytest.mark.parametrize("blocked", [(1,), (1, 2)], ids=["one way", "both ways"])
@pytest.mark.acts("change the overlay")
def test_stream_continues_over_sleeve_if_vxlan_is_blocked_later(
    underlay: Underlay, launch: Launch, blocked: tuple[int, ...]
) -> None:
    one, two = underlay.host(), underlay.host()
    here, there = launch(one), launch(two)
    join(here, there, 1)
    for datapath in (here, there):
        wait_for_overlay(datapath, "vxlan")
    with stream(one.container(), two.container(), "10.32.2.1") as running:
        running.wait_for_progress()
        for host in (one, two):
            if host.number in blocked:
                host.block_udp(VXLAN_PORT)
        for datapath in (here, there):
            wait_for_overlay(datapath, "sleeve")
        running.wait_for_progress()
    assert here.unexpected() == there.unexpected() == []


def test_sleeve_is_used_on_a_path_that_drops_large_packets(underlay: Underlay, launch: Launch) -> None:
    one, two = underlay.host(), underlay.host()
    two.drop_large(NARROW)
    here, there = launch(one), launch(two)
    join(here, there, 1)
    for datapath in (here, there):
        wait_for_overlay(datapath, "vxlan", within_s=10)
    client, server = one.container(), two.container()
    # The return path works, but must switch too: its frames would teach the kernel to reply by VXLAN.
    attributes = {datapath.name: wait_for_overlay(datapath, "sleeve") for datapath in (here, there)}
    assert "packets of our MTU 1450 to host2 are silently dropped" in attributes[here.name]["vxlan"]
    assert "packets of our MTU 1450 from host1 are silently dropped" in attributes[there.name]["vxlan"]
    eventually(lambda: flooded(one) == flooded(two) == set(), lambda: "VXLAN still floods")
    assert wait_for_mtu(here, NARROW - (1500 - SLEEVE_MTU), within_s=60)["name"] == "sleeve"
    # The first datagram that is too large is dropped, and its sender is told the path's MTU.
    exchange(client, server, "10.32.2.1", sizes=(1420, 100, 1420, 10_000))
    with stream(client, server, "10.32.2.1") as running:
        running.wait_for_progress()
        two.allow_large(NARROW)
        for datapath in (here, there):
            assert "vxlan" not in wait_for_overlay(datapath, "vxlan")
        eventually(
            lambda: (flooded(one), flooded(two)) == ({two.address}, {one.address}),
            lambda: "VXLAN does not flood",
        )
        running.wait_for_progress()
    exchange(client, server, "10.32.2.1", sizes=(100, 1420, 10_000))
    assert here.unexpected() == there.unexpected() == []


def test_traffic_reveals_a_new_black_hole_in_an_idle_path(underlay: Underlay, launch: Launch) -> None:
    one, two = underlay.host(), underlay.host()
    here, there = launch(one), launch(two)
    join(here, there, 1)
    for datapath in (here, there):
        wait_for_overlay(datapath, "vxlan")
    client, server = one.container(), two.container()
    two.drop_large(NARROW)
    exchange(client, server, "10.32.2.1", sizes=(100,))
    wait_for_overlay(here, "sleeve", within_s=60)  # an idle path is tested only after two minutes


def test_vxlan_stays_in_use_on_a_path_that_fragments_large_packets(
    underlay: Underlay, launch: Launch
) -> None:
    one, two = underlay.host(), underlay.host()
    # The router in the middle fragments packets without DF, and its ICMP errors for the others are dropped.
    underlay.run_in(underlay.router, f"ip route add {two.address} dev h2 mtu lock 1400")
    one.drop_fragmentation_needed()
    here, there = launch(one), launch(two)
    join(here, there, 1)
    eventually(lambda: here.attributes(1).get("path_mtu") == "narrower", lambda: "no path MTU", timeout_s=60)
    client, server = one.container(), two.container()
    exchange(client, server, "10.32.2.1")
    assert here.attributes(1)["name"] == there.attributes(1)["name"] == "vxlan"


@pytest.mark.night  # sleeve times out after a minute
def test_connection_fails_with_both_reasons_if_both_ports_are_blocked(
    underlay: Underlay, launch: Launch
) -> None:
    one, two = underlay.host(), underlay.host()
    for port in (VXLAN_PORT, SLEEVE_PORT):
        two.block_udp(port)
    here, there = launch(one), launch(two)
    join(here, there, 1)
    reason = here.wait_for("failed", timeout_s=90)["reason"]
    assert reason.startswith(
        "no working forwarders to 7a:00:00:00:00:02(host2): vxlan: our heartbeats to UDP"
    )
    assert "; sleeve: " in reason
    assert there.wait_for("failed", timeout_s=90)["reason"].startswith(
        "no working forwarders to 7a:00:00:00:00:01(host1): vxlan: no heartbeats through UDP port 6784"
    )


@pytest.mark.parametrize(
    ("options", "reason"),
    [
        ({"overlays": ["fastdp", "sleeve"]}, "the peer does not offer it"),
        ({"key": "11" * 32}, "it does not encrypt"),
        (
            {"extra": {"VxlanPort": "7784"}},
            "UDP port 7784 for it, we use 6784: all hosts need the same --port",
        ),
    ],
    ids=["Go router", "encrypted", "other port"],
)
def test_sleeve_is_used_immediately_if_vxlan_is_impossible(
    underlay: Underlay, launch: Launch, options: dict[str, Any], reason: str
) -> None:
    one, two = underlay.host(), underlay.host()
    here, there = launch(one), launch(two)
    join(here, there, 1, **options)
    for datapath in (here, there):
        datapath.wait_for("established", timeout_s=5)
        attributes = wait_for_mtu(datapath, 1414 if "key" in options else SLEEVE_MTU)
        assert (attributes["name"], str(attributes["vxlan"]).endswith(reason)) == ("sleeve", True)
    client, server = one.container(), two.container()
    exchange(client, server, "10.32.2.1")
    with stream(client, server, "10.32.2.1") as running:
        running.wait_for_progress()


def test_a_sleeve_process_that_dies_is_replaced(underlay: Underlay, launch: Launch) -> None:
    one, two = underlay.host(), underlay.host()
    here, there = launch(one), launch(two)
    join(here, there, 1, overlays=["sleeve"])
    for datapath in (here, there):
        wait_for_overlay(datapath, "sleeve")
    client, server = one.container(), two.container()
    with stream(client, server, "10.32.2.1") as running:
        running.wait_for_progress()
        before = here.sleeve_pid() or 0
        os.kill(before, signal.SIGKILL)
        deadline = time.monotonic() + 10
        while (after := here.sleeve_pid()) in (before, None):
            assert time.monotonic() < deadline
            time.sleep(0.05)
        running.wait_for_progress()
    exchange(client, server, "10.32.2.1")
    assert here.unexpected() == there.unexpected() == []
    here.stop()
    assert not os.path.exists(f"/proc/{after}")
    assert "weave-tap" not in one.run("ip -br link")


def test_encrypted_connection_ends_with_its_sleeve_process(underlay: Underlay, launch: Launch) -> None:
    one, two = underlay.host(), underlay.host()
    here, there = launch(one), launch(two)
    join(here, there, 1, key="22" * 32)
    wait_for_overlay(here, "sleeve")
    os.kill(here.sleeve_pid() or 0, signal.SIGKILL)
    assert "its session key cannot be reused" in here.wait_for("failed")["reason"]


def test_a_router_that_is_killed_leaves_no_sleeve_process(underlay: Underlay, launch: Launch) -> None:
    one = underlay.host()
    here = launch(one)
    child = here.sleeve_pid()
    here.kill()
    eventually(lambda: not os.path.exists(f"/proc/{child}"), lambda: "the forwarder still runs")
    assert "weave-tap" not in one.run("ip -br link")
    launch(one)


def test_deleted_tap_device_is_recreated(underlay: Underlay, launch: Launch) -> None:
    one, two = underlay.host(), underlay.host()
    here, there = launch(one, upkeep_s=1), launch(two)
    join(here, there, 1, overlays=["sleeve"])
    wait_for_overlay(here, "sleeve")
    client, server = one.container(), two.container()
    with stream(client, server, "10.32.2.1") as running:
        running.wait_for_progress()
        one.run("ip link del weave-tap")
        running.wait_for_progress(within_s=60)
