"""Traffic makes real routers leave a broken VXLAN path. tests/bench/bench_failover.py measures how soon."""

from __future__ import annotations

import os
import signal
import sys
from collections.abc import Mapping, Sequence
from contextlib import ExitStack
from pathlib import Path

import pytest

from tests.kernel.harness import large_mesh_router
from tests.kernel.harness.datapath_traffic import exchange, stream
from tests.kernel.harness.namespaces import Underlay
from tests.kernel.harness.passwords import connections, logs_of
from tests.kernel.harness.programs import eventually
from tests.kernel.harness.routers import Router


class _LargeMeshRouter(Router):
    def run(self, command: Sequence[str], environment: Mapping[str, str] | None = None) -> None:
        super().run([sys.executable, "-P", large_mesh_router.__file__, *command[3:]], environment)


def test_paths_with_traffic_are_left_when_they_break_but_not_when_a_router_stalls(
    underlay: Underlay, tmp_path: Path
) -> None:
    routers = [_LargeMeshRouter(underlay.host(), tmp_path / name) for name in ("one", "two", "three")]
    one, two, three = routers

    def wait_for_vxlan(*counts: int) -> None:
        eventually(
            lambda: tuple(connections(router).count(" vxlan ") for router in routers) == counts,
            lambda: logs_of(*routers),
        )

    with ExitStack() as stack:
        for router in routers:
            router.start(one.host.address)
            stack.callback(router.kill)
        wait_for_vxlan(2, 2, 2)
        client, server = (router.host.container(router.ask("PUT", "/realm/red")[1]) for router in (one, two))
        with stream(client, server, "10.32.2.1") as running:
            os.kill(two.pid, signal.SIGSTOP)
            underlay.run_in(client, "ping -c 4 10.32.2.1")
            os.kill(two.pid, signal.SIGCONT)
            wait_for_vxlan(2, 2, 2)
            assert "from vxlan to" not in one.log() + two.log()

            two.host.block_udp(6784)
            eventually(lambda: " sleeve " in connections(one) and " sleeve " in connections(two), one.log)
            running.wait_for_progress()

        # New traffic on a path that broke while idle: host3 sends nothing but ARP requests.
        client, server = three.host.container(), two.host.container()
        exchange(client, server, "10.32.2.2", sizes=(100,))
        wait_for_vxlan(1, 0, 1)
        assert "our heartbeats to UDP port 6784 of host2 did not arrive" in connections(three)
        assert "no heartbeats through UDP port 6784 from host3" in connections(two)


@pytest.mark.parametrize("is_link_local", [False, True], ids=["global", "link-local"])
def test_path_over_ipv6_is_left_when_it_breaks(
    underlay: Underlay, tmp_path: Path, is_link_local: bool
) -> None:
    one, two = (_LargeMeshRouter(underlay.host(), tmp_path / name) for name in ("one", "two"))
    address, _ = one.host.add_ipv6(), two.host.add_ipv6()
    if is_link_local:
        one.host.run(f"ip link add eth1 type veth peer name eth1 netns {two.host.namespace}")
        for host in (one.host, two.host):
            host.run("ip link set eth1 addrgenmode none")
            host.run(f"ip address add fe80::{host.number}/64 dev eth1 nodad")
            host.run("ip link set eth1 up")
        address = "fe80::1%eth1"

    with ExitStack() as stack:
        for router, peers in ((one, ()), (two, (f"[{address}]",))):
            router.start(*peers)
            stack.callback(router.kill)
        eventually(
            lambda: all(" vxlan " in connections(end) for end in (one, two)), lambda: logs_of(one, two)
        )
        with stream(one.host.container(), two.host.container(), "10.32.2.1") as running:
            running.wait_for_progress()
            two.host.run("ip6tables -w -t raw -I PREROUTING -p udp --dport 6784 -j DROP")
            eventually(lambda: " sleeve " in connections(one) and " sleeve " in connections(two), one.log)
            running.wait_for_progress()
        assert "our heartbeats to UDP port 6784 of host2 did not arrive" in connections(one)
