"""A second link between the bridges of two hosts, alongside the overlay, forms a loop.

As with any two switches without spanning tree, nothing prevents the loop. The routers must survive it, and
recover without a restart once the link is removed.
"""

from __future__ import annotations

import time
from collections.abc import Callable

import pytest

from tests.kernel.harness.datapath_traffic import exchange
from tests.kernel.harness.datapaths import DataPathProcess, Mesh
from tests.kernel.harness.namespaces import Host, Underlay, udp_socket

_PORTS = ("weave-tap", "weave-vxlan")


def sent(hosts: list[Host]) -> int:
    """Count the frames that the bridges have sent to the overlays."""
    counters = [f"/sys/class/net/{port}/statistics/tx_packets" for port in _PORTS]
    return sum(int(number) for host in hosts for number in host.run(f"cat {' '.join(counters)}").split())


@pytest.mark.parametrize("old", [(2,), ()], ids=["sleeve", "vxlan"])
def test_routers_recover_when_a_bridge_loop_is_removed(
    underlay: Underlay, launch: Callable[[Host], DataPathProcess], old: tuple[int, ...]
) -> None:
    mesh = Mesh(underlay, launch, [(1, 2)], old=old)
    one, two = mesh.hosts
    processes = [datapath.sleeve_pid() for datapath in mesh.datapaths]
    sender = udp_socket(mesh.containers[0])
    receiver = udp_socket(two.container(), port=5000)
    one.run(f"ip link add cable type veth peer name cable netns {two.namespace}")
    for host in mesh.hosts:
        host.run("ip link set cable master weave up")
    before = sent(mesh.hosts)
    sender.sendto(b"round and round", ("10.32.255.255", 5000))
    deadline = time.monotonic() + 20
    while sent(mesh.hosts) < before + 1000:  # confirm that there is a loop
        assert time.monotonic() < deadline, sent(mesh.hosts) - before
        time.sleep(0.1)

    one.run("ip link del cable")
    deadline = time.monotonic() + 20
    latest = -1
    while (now := sent(mesh.hosts)) > latest + 5:
        assert time.monotonic() < deadline, "frames circulate without a cable"
        latest = now
        time.sleep(0.5)
    time.sleep(2.5)  # for this long, a frame from that source is treated as an echo
    exchange(mesh.containers[0], mesh.containers[1], "10.32.2.1")
    receiver.settimeout(0.5)
    with pytest.raises(TimeoutError):
        while receiver.recv(100) == b"round and round":
            pass
    sender.sendto(b"once", ("10.32.255.255", 5000))
    assert receiver.recv(100) == b"once"
    with pytest.raises(TimeoutError):
        receiver.recv(100)
    assert [datapath.sleeve_pid() for datapath in mesh.datapaths] == processes
    assert [datapath.unexpected() for datapath in mesh.datapaths] == [[], []]
    sender.close()
    receiver.close()
