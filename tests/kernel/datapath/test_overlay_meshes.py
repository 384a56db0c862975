"""Data paths in meshes of various shapes: each frame arrives everywhere, once, by the expected overlay."""

from __future__ import annotations

import json
import select
import socket
import time
from collections.abc import Callable
from contextlib import ExitStack

import pytest

from tests.kernel.harness.datapath_traffic import exchange, stream
from tests.kernel.harness.datapaths import DataPathProcess, Mesh, join, wait_for_overlay
from tests.kernel.harness.namespaces import Host, Underlay, call_in, packet_socket, udp_socket
from tests.kernel.harness.programs import eventually

Launch = Callable[[Host], DataPathProcess]

_BROADCAST = ("10.32.255.255", 5000)
_ANNOUNCEMENT = b"\xff" * 6 + bytes.fromhex("0a00000000aa") + b"\x90\x00" + bytes(46)


LINE = [(1, 2), (2, 3)]
LINE_OF_FOUR = [(1, 2), (2, 3), (3, 4)]
TRIANGLE = [(1, 2), (1, 3), (2, 3)]
RING = [(1, 2), (2, 3), (3, 4), (1, 4)]
TWO_TRIANGLES = [(1, 2), (1, 3), (2, 3), (3, 4), (3, 5), (4, 5)]

_SHAPES = [
    pytest.param(TRIANGLE, (), (), id="triangle"),
    pytest.param(TRIANGLE, (), (3,), id="triangle, one blocked"),
    pytest.param(TRIANGLE, (2,), (), id="triangle, one sleeve-only"),
    pytest.param(LINE, (), (), id="line"),
    pytest.param(LINE, (3,), (), id="line, sleeve-only end"),
    pytest.param(LINE, (2,), (), id="line, sleeve-only relay"),
    pytest.param(LINE_OF_FOUR, (), (), id="line of four"),
    pytest.param(RING, (), (), id="ring"),
    pytest.param(TWO_TRIANGLES, (), (), id="two triangles"),
    pytest.param(TWO_TRIANGLES, (4,), (1,), id="two triangles, mixed"),
]


@pytest.mark.parametrize(("links", "old", "blocked"), _SHAPES)
def test_broadcasts_arrive_once_and_all_containers_reach_each_other(
    underlay: Underlay,
    launch: Launch,
    links: list[tuple[int, int]],
    old: tuple[int, ...],
    blocked: tuple[int, ...],
) -> None:
    mesh = Mesh(underlay, launch, links, old=old, blocked=blocked)
    check_broadcasts(mesh)
    check_unicasts(mesh)


def check_broadcasts(mesh: Mesh) -> None:
    """Uses containers of its own, so that the addresses of `mesh.containers` are not learned yet."""
    with ExitStack() as stack:
        senders = [stack.enter_context(udp_socket(host.container())) for host in mesh.hosts]
        receivers = [stack.enter_context(udp_socket(host.container(), port=5000)) for host in mesh.hosts]
        texts = [f"{number} of {sender}".encode() for number in range(3) for sender in range(len(senders))]
        for text in texts:
            senders[int(text[-1:])].sendto(text, _BROADCAST)
            time.sleep(0.02)
        for receiver in receivers:
            assert sorted(receiver.recv(100) for _ in texts) == sorted(texts)
        assert select.select(receivers, [], [], 0.5)[0] == [], "a broadcast arrived twice"


def check_unicasts(mesh: Mesh) -> None:
    for number, one in enumerate(mesh.containers):
        for other, container in enumerate(mesh.containers):
            if other > number:
                exchange(one, container, f"10.32.{other + 1}.1")
    last = len(mesh.hosts)
    with stream(mesh.containers[0], mesh.containers[-1], f"10.32.{last}.1") as running:
        running.wait_for_progress()


def ports_of(host: Host, mac: str) -> set[str]:
    """The bridge ports that have a forwarding entry for the address."""
    rows = json.loads(host.run("bridge -j fdb show br weave"))
    return {row["ifname"] for row in rows if row["mac"] == mac and row.get("master") == "weave"}


def announce(container: str) -> None:
    """Broadcast a frame from the MAC address that the test moves between hosts."""
    with call_in(container, lambda: socket.socket(socket.AF_PACKET, socket.SOCK_RAW)) as sender:
        sender.bind(("eth0", 0))
        sender.send(_ANNOUNCEMENT)


def test_a_mac_address_that_moves_is_followed(underlay: Underlay, launch: Launch) -> None:
    mesh = Mesh(underlay, launch, TRIANGLE, old=(3,))
    here, mac = mesh.hosts[0], "0a:00:00:00:00:aa"

    def wait_for_port(port: str) -> None:
        eventually(lambda: ports_of(here, mac) == {port}, lambda: str(ports_of(here, mac)), timeout_s=10)

    announce(mesh.containers[1])
    wait_for_port("weave-vxlan")
    for number, port in (
        (3, "weave-tap"),
        (1, "vethwl1"),
        (3, "weave-tap"),
        (2, "weave-vxlan"),
        (3, "weave-tap"),
        (2, "weave-vxlan"),
        (1, "vethwl1"),
    ):
        # Wait out ECHO_WINDOW_S, or the frame would be dropped as an echo.
        time.sleep(2.5)
        announce(mesh.containers[number - 1])
        wait_for_port(port)


def test_unicasts_to_known_addresses_reach_no_third_host(underlay: Underlay, launch: Launch) -> None:
    mesh = Mesh(underlay, launch, TRIANGLE, old=(2,))
    one, two, three = mesh.containers
    exchange(one, two, "10.32.2.1")
    with packet_socket(three) as watcher:
        exchange(one, two, "10.32.2.1")
        watcher.setblocking(False)
        seen = []
        try:
            while True:
                seen.append(watcher.recv(2000))
        except BlockingIOError:
            pass
    assert [frame for frame in seen if frame[12:14] == b"\x08\x00"] == []


def test_vxlan_is_used_between_neighbours_that_are_both_relays(underlay: Underlay, launch: Launch) -> None:
    mesh = Mesh(underlay, launch, LINE_OF_FOUR)
    _, two, three, _ = mesh.containers
    exchange(two, three, "10.32.3.1")
    for host, container in ((mesh.hosts[1], three), (mesh.hosts[2], two)):
        mac = underlay.run_in(container, "cat /sys/class/net/eth0/address").strip()
        assert ports_of(host, mac) == {"weave-vxlan"}


def test_neighbours_reach_each_other_where_sleeve_is_blocked(underlay: Underlay, launch: Launch) -> None:
    hosts = [underlay.host() for _ in range(3)]
    for host in hosts:
        host.block_udp(6783)
    datapaths = [launch(host) for host in hosts]
    for conn, (one, other) in enumerate(LINE, start=1):
        join(datapaths[one - 1], datapaths[other - 1], conn)
        wait_for_overlay(datapaths[one - 1], "vxlan", conn=conn)
    containers = [host.container() for host in hosts]
    exchange(containers[0], containers[1], "10.32.2.1")
    exchange(containers[1], containers[2], "10.32.3.1")
