"""Guest ports added by other software: packets too large for the path to other hosts get an ICMP error."""

from __future__ import annotations

import errno
import json
import os
import socket
import subprocess
import time
from collections.abc import Callable

import pytest

from tests.kernel.harness.datapaths import DataPathProcess, join
from tests.kernel.harness.namespaces import Host, Underlay, call_in, udp_socket
from tests.kernel.harness.programs import eventually
from weave_cli.host.devices.bridge_ports import find_port_mtu
from weave_cli.host.devices.guest_mtu import find_larger_mtus, lower_mtu
from weave_cli.host.devices.tap import open_tap

Launch = Callable[..., DataPathProcess]

_IP_MTU_DISCOVER, _IP_PMTUDISC_DO, _IP_MTU = 10, 2, 14


def mtu(host: Host, device: str) -> int:
    (link,) = json.loads(host.run(f"ip -j link show {device}"))
    return int(link["mtu"])


def wait_for_mtu(host: Host, device: str, wanted: int) -> None:
    eventually(lambda: mtu(host, device) == wanted, lambda: f"{device} has {mtu(host, device)}, not {wanted}")


def plug(host: Host, address: str) -> str:
    """Create a container as `dockerd --bridge=weave` does, and return its namespace."""
    name = host.underlay.namespace(f"h{host.number}docker")
    host.run(f"ip link add port0 mtu 1500 type veth peer name eth0 mtu 1500 netns {name}")
    host.run("ip link set port0 master weave up")
    host.underlay.run_in(name, f"ip addr add {address}/16 dev eth0")
    host.underlay.run_in(name, "ip link set eth0 up")
    return name


def learned_mtu(sender: socket.socket, receiver: socket.socket) -> int:
    """Send a datagram of the interface's full MTU, and return the path MTU that the sender learns."""
    sender.setsockopt(socket.IPPROTO_IP, _IP_MTU_DISCOVER, _IP_PMTUDISC_DO)
    sender.connect(receiver.getsockname())
    deadline = time.monotonic() + 10
    while time.monotonic() < deadline:
        try:
            sender.send(bytes(1500 - 28))
        except OSError as error:
            assert error.errno == errno.EMSGSIZE
            break
        time.sleep(0.05)
    sender.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR)  # clear the error, or the next call raises it
    path_mtu = int(sender.getsockopt(socket.IPPROTO_IP, _IP_MTU))
    sender.send(bytes(path_mtu - 28))
    assert len(receiver.recv(2000)) == path_mtu - 28
    return path_mtu


def delivers(sender: str, receiver: str, address: str, size: int) -> bool:
    """Whether a single write into a new TCP connection between these namespaces arrives."""
    with call_in(receiver, socket.socket) as listening, call_in(sender, socket.socket) as client:
        for sock in (listening, client):
            sock.settimeout(10)
        listening.bind((address, 0))
        listening.listen()
        client.connect(listening.getsockname())
        with listening.accept()[0] as server:
            server.settimeout(10)
            client.send(bytes(size))
            return len(server.recv(size, socket.MSG_WAITALL)) == size


@pytest.mark.parametrize(("overlay", "path"), [("vxlan", 1450), ("sleeve", 1438)])
def test_large_packets_of_foreign_guests_get_an_icmp_error(
    underlay: Underlay, launch: Launch, overlay: str, path: int
) -> None:
    one, two = underlay.host(), underlay.host()
    if overlay == "sleeve":
        for host in (one, two):
            host.block_udp(6784)
    first, second = launch(one), launch(two)
    join(first, second, 1)
    for datapath in (first, second):
        datapath.wait_for("established")
    near, far = plug(one, "10.2.1.1"), plug(two, "10.2.2.1")
    assert delivers(near, far, "10.2.2.1", 1448)
    with udp_socket(far) as sender, udp_socket(near, "10.2.1.1") as receiver:
        assert learned_mtu(sender, receiver) == path
    assert mtu(one, "weave") == 1450, "our containers inherit this MTU"


def test_bridge_mtu_is_restored_after_docker_changes_it(underlay: Underlay, launch: Launch) -> None:
    host = underlay.host()
    launch(host)
    host.run("ip link set weave mtu 1500")
    wait_for_mtu(host, "weave", 1450)


def test_guest_with_the_maximum_mtu_does_not_break_launch(underlay: Underlay, launch: Launch) -> None:
    """Tools written for Weave Net set an MTU of 65535."""
    host = underlay.host()
    host.run("ip link add weave type bridge")
    host.run("ip link add port0 mtu 65535 type veth peer name port1 mtu 65535")
    host.run("ip link set port0 master weave up")
    launch(host)
    assert (mtu(host, "weave"), mtu(host, "weave-vxlan"), mtu(host, "weave-tap")) == (1450, 65_000, 65_000)


def test_virtual_machine_port_counts_as_ethernet_mtu(underlay: Underlay) -> None:
    host = underlay.host()
    host.run("ip link add weave mtu 1449 type bridge")
    opened = call_in(host.namespace, lambda: open_tap(name="vnet0"))
    try:
        host.run("ip link set vnet0 mtu 1450 master weave")
        assert call_in(host.namespace, lambda: find_port_mtu("weave", 1450)) == 1500
    finally:
        os.close(opened)
    assert call_in(host.namespace, lambda: find_port_mtu("weave", 1450)) == 1450


def test_mtus_of_running_containers_are_lowered(underlay: Underlay) -> None:
    """They are found without Docker, as soon as they are attached."""
    host = underlay.host()
    host.run("ip link add weave mtu 1449 type bridge")
    host.run("ip link set weave mtu 1450 up")
    name = plug(host, "10.2.1.1")
    with subprocess.Popen(["ip", "netns", "exec", name, "sleep", "100"]) as process:
        try:
            deadline = time.monotonic() + 10
            while not (larger := call_in(host.namespace, find_larger_mtus)):
                assert time.monotonic() < deadline
            (entry,) = larger
            assert (entry.interface, entry.port, entry.mtu, entry.bridge_mtu) == ("eth0", "port0", 1500, 1450)
            assert entry.is_of(process.pid) and not entry.is_of(os.getpid())
            call_in(host.namespace, lambda: lower_mtu(entry))
            assert "mtu 1450" in underlay.run_in(name, "ip link show eth0")
            assert call_in(host.namespace, find_larger_mtus) == []
        finally:
            process.kill()
