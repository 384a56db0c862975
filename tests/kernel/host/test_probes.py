"""The probes of `weave connectivity` against an echo server, and the probe of kernel features."""

from __future__ import annotations

import os
import subprocess
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor

import pytest

from weave_cli.cli.doctor.connectivity.echo_server import echoing
from weave_cli.cli.doctor.connectivity.probes import Prober
from weave_cli.host.kernel_probe import probe_kernel

pytestmark = pytest.mark.kernel


@pytest.fixture
def pair() -> Iterator[tuple[int, int]]:
    """Processes in two namespaces joined by a veth pair: 10.9.0.1 and 10.9.0.2."""
    children = [subprocess.Popen(["unshare", "--net", "sleep", "300"]) for _ in range(2)]
    try:
        home = os.readlink("/proc/self/ns/net")
        for child in children:
            while os.readlink(f"/proc/{child.pid}/ns/net") == home:
                os.sched_yield()
        first, second = (child.pid for child in children)
        _in(first, f"ip link add e0 type veth peer name e0 netns {second}")
        for number, pid in ((1, first), (2, second)):
            _in(pid, f"ip addr add 10.9.0.{number}/24 dev e0")
            _in(pid, "ip link set e0 up mtu 1400")
            _in(pid, "ip route add 224.0.0.0/4 dev e0")
        yield first, second
    finally:
        for child in children:
            child.kill()
            child.wait()


def _in(pid: int, command: str) -> None:
    subprocess.run(["nsenter", "-t", str(pid), "-n", *command.split()], check=True)


def test_every_probe_passes_on_an_open_path(pair: tuple[int, int]) -> None:
    first, second = pair
    prober = Prober(first, "10.9.0.1")
    with echoing(second, "10.9.0.2"):
        results = [
            prober.ping("10.9.0.2"),
            prober.udp("10.9.0.2"),
            prober.tcp("10.9.0.2"),
            prober.full_size("10.9.0.2", 1400),
            *prober.multicast(["10.9.0.2"]).values(),
        ]
    assert [(result.probe, result.passed) for result in results] == [
        (probe, True) for probe in ("address", "udp", "tcp", "mtu", "multicast")
    ], results
    assert prober.knows_mac("10.9.0.2")


def test_only_probes_of_dropped_traffic_fail(pair: tuple[int, int]) -> None:
    first, second = pair
    prober = Prober(first, "10.9.0.1")
    _in(second, "iptables-nft -A INPUT -p tcp --dport 6785 -j REJECT")
    with echoing(second, "10.9.0.2"):
        assert prober.udp("10.9.0.2").passed
        assert not prober.tcp("10.9.0.2").passed
        oversized = prober.full_size("10.9.0.2", 1401)
        assert oversized.passed and "1400 bytes" in oversized.detail
        _in(second, "iptables-nft -A INPUT -m length --length 1301: -j DROP")
        assert not prober.full_size("10.9.0.2", 1400).passed
        responses = prober.multicast(["10.9.0.2", "10.9.0.3"])
    assert {address: result.passed for address, result in responses.items()} == {
        "10.9.0.2": True,
        "10.9.0.3": False,
    }
    assert not prober.udp("10.9.0.2").passed
    assert not prober.knows_mac("10.9.0.3")


def test_unexpected_multicast_response_does_not_end_the_wait(pair: tuple[int, int]) -> None:
    first, second = pair
    _in(first, "ip link set lo up")
    with ThreadPoolExecutor() as pool, echoing(first, "10.9.0.1"):
        responses = pool.submit(Prober(first, "10.9.0.1").multicast, ["10.9.0.2"])
        time.sleep(0.3)  # for the first datagram, to which only the unexpected host responds
        with echoing(second, "10.9.0.2"):
            assert responses.result()["10.9.0.2"].passed


def test_kernel_probe_leaves_no_devices() -> None:
    before = sorted(os.listdir("/sys/class/net"))
    assert probe_kernel() == dict.fromkeys(("bridge", "veth", "vxlan", "tap", "rules"))
    assert sorted(os.listdir("/sys/class/net")) == before
