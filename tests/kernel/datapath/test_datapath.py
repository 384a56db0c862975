"""Data paths in namespaces: container traffic, forwarding entries, and restarts."""

from __future__ import annotations

import json
import socket
import time
from collections.abc import Callable

import pytest

from tests.kernel.harness.datapath_process import LINGER_S
from tests.kernel.harness.datapaths import DataPathProcess, disconnect, join
from tests.kernel.harness.namespaces import Host, Underlay, packet_socket, udp_socket
from weave_cli.router.datapath.vxlan.heartbeat import ETHERTYPE

Launch = Callable[..., DataPathProcess]

FLOOD = "00:00:00:00:00:00"
_IP_MTU_DISCOVER, _IP_PMTUDISC_DONT, _IP_PMTUDISC_DO, _IP_MTU = 10, 0, 2, 14


def establish(one: DataPathProcess, other: DataPathProcess, conn: int = 1) -> None:
    join(one, other, conn)
    assert one.wait_for("established")["conn"] == conn
    assert other.wait_for("established")["conn"] == conn


def eventually(is_true: Callable[[], bool]) -> None:
    deadline = time.monotonic() + 20 * LINGER_S
    while not is_true():
        assert time.monotonic() < deadline
        time.sleep(0.1)


def entries(host: Host) -> set[tuple[str, str]]:
    """MAC address and destination of the VXLAN entries that lead to a host, including learned ones."""
    listed = json.loads(host.run("bridge -j fdb show dev weave-vxlan"))
    return {(entry["mac"], entry["dst"]) for entry in listed if entry.get("dst", "0.0.0.0") != "0.0.0.0"}


def addresses(host: Host) -> set[str]:
    if not host.run("ip -br link show type vxlan"):
        return set()
    return {address for _, address in entries(host)}


def test_frames_of_the_largest_size_travel_unfragmented(underlay: Underlay, launch: Launch) -> None:
    one, two = underlay.host(), underlay.host()
    here = launch(one)
    establish(here, launch(two))
    with udp_socket(one.container()) as sender, udp_socket(two.container(), port=5000) as receiver:
        sender.setsockopt(socket.IPPROTO_IP, _IP_MTU_DISCOVER, _IP_PMTUDISC_DO)
        sender.sendto(bytes(1450 - 28), ("10.32.2.1", 5000))
        assert len(receiver.recv(2000)) == 1450 - 28
    assert here.attributes(1) == {"event": "attributes", "conn": 1, "name": "vxlan", "mtu": 1450}


def test_containers_never_see_a_heartbeat(underlay: Underlay, launch: Launch) -> None:
    hosts = [underlay.host() for _ in range(3)]
    datapaths = [launch(host) for host in hosts]
    taps = [packet_socket(host.container(), timeout=0) for host in hosts]
    for conn, (one, other) in enumerate(((0, 1), (0, 2), (1, 2)), start=1):
        establish(datapaths[one], datapaths[other], conn)
    for tap in taps:
        with tap:
            assert ETHERTYPE not in _types_seen(tap)


def _types_seen(tap: socket.socket) -> set[int]:
    seen = set()
    try:
        while True:
            seen.add(int.from_bytes(tap.recv(2000)[12:14], "big"))
    except BlockingIOError:
        return seen


def test_lower_path_mtu_is_reported_and_containers_learn_it(underlay: Underlay, launch: Launch) -> None:
    one, two = underlay.host(), underlay.host()
    here, there = launch(one), launch(two)
    two.narrow(1400)
    establish(here, there)
    eventually(lambda: here.attributes(1).get("path_mtu") == 1350)
    with udp_socket(one.container()) as sender, udp_socket(two.container(), port=5000) as receiver:
        sender.setsockopt(socket.IPPROTO_IP, _IP_MTU_DISCOVER, _IP_PMTUDISC_DONT)
        sender.sendto(bytes(1450 - 28), ("10.32.2.1", 5000))
        assert len(receiver.recv(2000)) == 1450 - 28, "a packet without DF arrives"
        sender.setsockopt(socket.IPPROTO_IP, _IP_MTU_DISCOVER, _IP_PMTUDISC_DO)
        sender.connect(("10.32.2.1", 5000))
        sender.send(bytes(1450 - 28))
        receiver.settimeout(0.3)
        try:
            assert receiver.recv(2000) == b"nothing"
        except TimeoutError:
            pass
        assert sender.getsockopt(socket.IPPROTO_IP, _IP_MTU) == 1350


def test_entries_are_removed_after_the_connection_ends(underlay: Underlay, launch: Launch) -> None:
    one, two = underlay.host(), underlay.host()
    here, there = launch(one), launch(two)
    establish(here, there)
    with udp_socket(two.container()) as sender, udp_socket(one.container(), port=5000) as receiver:
        sender.sendto(b"learn me", ("10.32.1.1", 5000))
        receiver.recv(100)
    assert len(entries(one)) > 2, "flood, heartbeat and learned entries"
    for datapath in (there, here):  # the end that stops first may relearn from frames in flight
        datapath.send("end", conn=1)
    assert (FLOOD, two.address) in entries(one), "the entries linger"
    eventually(lambda: entries(one) == set())


def test_entries_learned_from_a_lingering_neighbour_are_removed(underlay: Underlay, launch: Launch) -> None:
    one, two = underlay.host(), underlay.host()
    here, there = launch(one), launch(two, linger_s=8 * LINGER_S)
    establish(here, there)
    with udp_socket(two.container()) as sender, udp_socket(one.container(), port=5000) as receiver:
        for datapath in (here, there):
            datapath.send("end", conn=1)
        deadline = time.monotonic() + 60
        receiver.settimeout(2 * LINGER_S)
        while True:
            assert time.monotonic() < deadline
            sender.sendto(b"learn me", ("10.32.1.1", 5000))
            try:
                receiver.recv(100)
            except TimeoutError:
                break
        eventually(lambda: entries(one) == entries(two) == set())


def test_disconnected_peer_is_reached_through_a_third_host(underlay: Underlay, launch: Launch) -> None:
    hosts = [underlay.host() for _ in range(3)]
    one, two, three = (launch(host, linger_s=600) for host in hosts)
    for conn, (here, there) in enumerate(((one, two), (two, three), (one, three)), start=1):
        establish(here, there, conn)
    with udp_socket(hosts[0].container()) as sender, udp_socket(hosts[2].container(), port=5000) as receiver:
        sender.sendto(b"learn me", ("10.32.3.1", 5000))
        receiver.recv(100)
        disconnect(one, three, 3)
        eventually(lambda: addresses(hosts[0]) == addresses(hosts[2]) == {hosts[1].address})
        sender.settimeout(1)
        for _ in range(10):
            sender.sendto(b"by way of the second", ("10.32.3.1", 5000))
            data, source = receiver.recvfrom(100)
            receiver.sendto(data, source)
        assert sender.recv(100) == b"by way of the second"
        # Without any route to the peer, nothing arrives.
        disconnect(one, two, 1)
        receiver.settimeout(1)
        deadline = time.monotonic() + 30
        while True:
            assert time.monotonic() < deadline
            sender.sendto(b"unreachable", ("10.32.3.1", 5000))
            try:
                receiver.recv(100)
            except TimeoutError:
                break


def test_entries_stay_while_another_connection_needs_them(underlay: Underlay, launch: Launch) -> None:
    one, two = underlay.host(), underlay.host()
    here, there = launch(one), launch(two)
    establish(here, there, 1)
    establish(here, there, 2)
    before = {entry for entry in entries(one) if entry[0] == FLOOD}
    here.send("end", conn=1)
    time.sleep(2 * LINGER_S)
    assert {entry for entry in entries(one) if entry[0] == FLOOD} == before == {(FLOOD, two.address)}


def test_entries_left_by_a_crash_are_adopted_and_then_removed(underlay: Underlay, launch: Launch) -> None:
    one, two = underlay.host(), underlay.host()
    here, there = launch(one), launch(two)
    establish(here, there)
    here.kill()
    there.kill()
    assert addresses(one) == {two.address}
    launch(one)
    assert addresses(one) == {two.address}, "containers are still using them"
    eventually(lambda: entries(one) == set())


def test_router_stops_without_waiting_for_lingering_entries(underlay: Underlay) -> None:
    datapath = DataPathProcess(underlay.host(), 0x7A0000000001, linger_s=3600)
    try:
        datapath.wait_for("ready")
        datapath.stop()
    except BaseException:
        datapath.kill()
        raise


@pytest.mark.acts("restore rules and devices")
def test_deleted_devices_are_recreated_with_their_entries(underlay: Underlay, launch: Launch) -> None:
    one, two = underlay.host(), underlay.host()
    establish(launch(one, upkeep_s=1), launch(two))
    one.run("ip link del weave")
    one.run("ip link del weave-vxlan")
    eventually(lambda: two.address in addresses(one) and (FLOOD, two.address) in entries(one))
    with udp_socket(one.container()) as sender, udp_socket(two.container(), port=5000) as receiver:
        sender.sendto(b"hello", ("10.32.2.1", 5000))
        assert receiver.recv(100) == b"hello"
