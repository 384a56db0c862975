"""Guests that others plug into the bridge: what is too large for the way to other hosts is answered."""

from __future__ import annotations

import errno
import json
import os
import socket
import subprocess
import time
from collections.abc import Callable

import pytest

from tests.kernel.namespaces import Host, Underlay, call_in, udp_socket
from tests.kernel.planes import Plane, join
from weave_cli.host.devices.bridge_ports import find_port_mtu
from weave_cli.host.devices.guest_mtu import find_larger_mtus, lower_mtu
from weave_cli.host.devices.tap import open_tap

Launch = Callable[..., Plane]

_IP_MTU_DISCOVER, _IP_PMTUDISC_DO, _IP_MTU = 10, 2, 14


def mtu(host: Host, device: str) -> int:
    (found,) = json.loads(host.run(f"ip -j link show {device}"))
    return int(found["mtu"])


def becomes(host: Host, device: str, wanted: int) -> None:
    deadline = time.monotonic() + 10
    while mtu(host, device) != wanted:
        assert time.monotonic() < deadline, f"{device} has {mtu(host, device)}, not {wanted}"
        time.sleep(0.05)


def plug(host: Host, address: str) -> str:
    """A container as `dockerd --bridge=weave` makes it; its namespace."""
    name = host.underlay.namespace(f"h{host.number}docker")
    host.run(f"ip link add port0 mtu 1500 type veth peer name eth0 mtu 1500 netns {name}")
    host.run("ip link set port0 master weave up")
    host.underlay.run_in(name, f"ip addr add {address}/16 dev eth0")
    host.underlay.run_in(name, "ip link set eth0 up")
    return name


def learned_mtu(sender: socket.socket, receiver: socket.socket) -> int:
    """Send a datagram that fills the interface's MTU; what the sender knows of the path's afterwards."""
    sender.setsockopt(socket.IPPROTO_IP, _IP_MTU_DISCOVER, _IP_PMTUDISC_DO)
    sender.connect(receiver.getsockname())
    deadline = time.monotonic() + 10
    while time.monotonic() < deadline:
        try:
            sender.send(bytes(1500 - 28))
        except OSError as refusal:
            assert refusal.errno == errno.EMSGSIZE
            break
        time.sleep(0.05)
    sender.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR)  # the answer's, which the next call would raise
    found = int(sender.getsockopt(socket.IPPROTO_IP, _IP_MTU))
    sender.send(bytes(found - 28))
    assert len(receiver.recv(2000)) == found - 28
    return found


def delivers(sender: str, receiver: str, address: str, size: int) -> bool:
    """Whether a single write into a new TCP connection between these namespaces arrives."""
    with call_in(receiver, socket.socket) as listening, call_in(sender, socket.socket) as client:
        for one in (listening, client):
            one.settimeout(10)
        listening.bind((address, 0))
        listening.listen()
        client.connect(listening.getsockname())
        with listening.accept()[0] as server:
            server.settimeout(10)
            client.send(bytes(size))
            return len(server.recv(size, socket.MSG_WAITALL)) == size


@pytest.mark.parametrize(("overlay", "path"), [("vxlan", 1450), ("sleeve", 1438)])
def test_large_packets_of_foreign_guests_are_answered(
    underlay: Underlay, launch: Launch, overlay: str, path: int
) -> None:
    one, two = underlay.host(), underlay.host()
    if overlay == "sleeve":
        for host in (one, two):
            host.block_udp(6784)
    here, there = launch(one), launch(two)
    join(here, there, 1)
    for plane in (here, there):
        plane.wait_for("established")
    near, far = plug(one, "10.2.1.1"), plug(two, "10.2.2.1")
    assert delivers(near, far, "10.2.2.1", 1448)
    with udp_socket(far) as sender, udp_socket(near, "10.2.1.1") as receiver:
        assert learned_mtu(sender, receiver) == path
    assert mtu(one, "weave") == 1450, "containers of ours take theirs from it"


def test_an_engine_that_changes_the_bridges_mtu_is_put_right(underlay: Underlay, launch: Launch) -> None:
    one = underlay.host()
    launch(one)
    one.run("ip link set weave mtu 1500")
    becomes(one, "weave", 1450)


def test_a_guest_with_the_largest_mtu_is_no_obstacle(underlay: Underlay, launch: Launch) -> None:
    """Programs from the time of Weave Net give their interfaces 65535."""
    one = underlay.host()
    one.run("ip link add weave type bridge")
    one.run("ip link add port0 mtu 65535 type veth peer name port1 mtu 65535")
    one.run("ip link set port0 master weave up")
    launch(one)
    assert (mtu(one, "weave"), mtu(one, "weave-vxlan"), mtu(one, "weave-tap")) == (1450, 65_000, 65_000)


def test_a_virtual_machine_sends_what_ethernet_allows(underlay: Underlay) -> None:
    one = underlay.host()
    one.run("ip link add weave mtu 1449 type bridge")
    opened = call_in(one.namespace, lambda: open_tap(name="vnet0"))
    try:
        one.run("ip link set vnet0 mtu 1450 master weave")
        assert call_in(one.namespace, lambda: find_port_mtu("weave", 1450)) == 1500
    finally:
        os.close(opened)
    assert call_in(one.namespace, lambda: find_port_mtu("weave", 1450)) == 1450


def test_mtus_of_running_containers_are_lowered(underlay: Underlay) -> None:
    """They are found without Docker, at the moment they are plugged in."""
    one = underlay.host()
    one.run("ip link add weave mtu 1449 type bridge")
    one.run("ip link set weave mtu 1450 up")
    name = plug(one, "10.2.1.1")
    with subprocess.Popen(["ip", "netns", "exec", name, "sleep", "100"]) as process:
        try:
            deadline = time.monotonic() + 10
            while not (larger := call_in(one.namespace, find_larger_mtus)):
                assert time.monotonic() < deadline
            (found,) = larger
            assert (found.interface, found.port, found.mtu, found.bridge_mtu) == ("eth0", "port0", 1500, 1450)
            assert found.is_of(process.pid) and not found.is_of(os.getpid())
            call_in(one.namespace, lambda: lower_mtu(found))
            assert "mtu 1450" in underlay.run_in(name, "ip link show eth0")
            assert call_in(one.namespace, find_larger_mtus) == []
        finally:
            process.kill()
