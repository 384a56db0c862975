"""Bulk TCP through a tunnel of 1280 bytes, compared with another release.

    python -m tests.bench.bench_narrow_path RELEASE [--runs 15] [--megabytes 20] [--encrypted-only]

RELEASE is a directory with that release's `weave_cli`. All hosts are namespaces, and the tunnel is a VXLAN
device. A password means WireGuard if the kernel has it, and otherwise sleeve. `python -m
tests.machines.narrow_path` runs this with WireGuard, on a clock that counts instructions.
"""

from __future__ import annotations

import argparse
import json
import time
from collections.abc import Iterator
from contextlib import ExitStack
from functools import partial
from pathlib import Path

from tests.bench.measure import Row, alternate, paired_ratio, run_benchmark, spread
from tests.bench.path_cost import Connection
from tests.bench.routers import Node, nodes
from tests.machines.wireguard.hosts import run

_TARGET = 0.9
_BLOCKS_PER_MEGABYTE = 16
#: For the kernel's overlay to take over, and the MTU to be agreed.
_SETTLE_S = 15


class _Pair:
    """Two hosts with an uplink of 1500 bytes, whose routers meet in the tunnel."""

    def __init__(self, near: Node, far: Node, password: str, release: Path | None, *options: str) -> None:
        self._nodes = near, far
        for number, (own, other) in enumerate(((near, far), (far, near)), 1):
            ip = f"ip -n {own.name}"
            run(f"{ip} route add default dev eth0")
            run(f"{ip} link add vpn0 mtu 1280 up type vxlan id 52 dstport 41641 remote {other.address}")
            run(f"{ip} address add 100.64.0.{number}/24 dev vpn0")
            own.password = password
            if release:  # the router imports from its working directory first
                (own.directory / "weave_cli").symlink_to(release.resolve() / "weave_cli")
            own.start_router(*options, *(["100.64.0.1"] if own is far else []))
            own.wait_until_ready()
        far.wait_until_connected()

    def connect(self, stack: ExitStack) -> None:
        """Add a container to each host, and open a connection between them."""
        containers = [f"{node.name}-container" for node in self._nodes]
        for number, (node, container) in enumerate(zip(self._nodes, containers, strict=True), 1):
            mtu = self._show("weave")["mtu"]
            run(f"ip netns add {container}")
            stack.callback(run, f"ip netns delete {container}")
            peer = f"peer name eth0 mtu {mtu} netns {container}"
            run(f"ip -n {node.name} link add vethwl1 mtu {mtu} master weave up type veth {peer}")
            run(f"ip -n {container} address add 10.32.0.{number}/12 dev eth0")
            run(f"ip -n {container} link set eth0 up")
        self._connection = Connection(containers[0], containers[1], "10.32.0.2", stack)

    def measure_rate(self, megabytes: int) -> float:
        """Return Mbit/s, from the median time of a block."""
        times_us = sorted(self._connection.time_block() for _ in range(megabytes * _BLOCKS_PER_MEGABYTE // 7))
        return 8 * 65536 / times_us[len(times_us) // 2]

    def describe(self) -> str:
        page = run(
            f"ip netns exec {self._nodes[0].name} curl -sH Accept:application/json 127.0.0.1:6784/report"
        )
        overlay = json.loads(page)["Router"]["Connections"][0]["Attrs"]["name"]
        return f"{overlay}, MTU {self._show('weave')['mtu']}"

    def _show(self, device: str) -> dict[str, int]:
        link: dict[str, int] = json.loads(run(f"ip -n {self._nodes[0].name} -j link show {device}"))[0]
        return link


def _compare(options: argparse.Namespace, password: str) -> Iterator[Row]:
    with nodes(6) as hosts, ExitStack() as stack:
        pairs = {
            "release": _Pair(hosts[0], hosts[1], password, options.release),
            "default": _Pair(hosts[2], hosts[3], password, None),
            "WEAVE_MTU=1280": _Pair(hosts[4], hosts[5], password, None, "--mtu=1280"),
        }
        time.sleep(_SETTLE_S)
        for pair in pairs.values():
            pair.connect(stack)
        measures = {name: partial(pair.measure_rate, options.megabytes) for name, pair in pairs.items()}
        rates = alternate(options.runs, **measures)
        release = pairs.pop("release")
        for name, pair in pairs.items():
            ratio = paired_ratio(rates[name], rates["release"])
            yield Row(
                measure=f"{name}: {pair.describe()}",
                value=spread(rates[name], "Mbit/s"),
                baseline=f"{release.describe()}: {spread(rates['release'], 'Mbit/s')}",
                compared=f"{ratio:.3f} x baseline",
                target=f">= {_TARGET}" if name == "default" else "",
                is_met=ratio >= _TARGET if name == "default" else None,
            )


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("release", type=Path)
    parser.add_argument("--runs", type=int, default=15)
    parser.add_argument("--megabytes", type=int, default=20, help="of each run")
    parser.add_argument("--encrypted-only", action="store_true")
    options = parser.parse_args()
    passwords = ["a password of this measurement", *([] if options.encrypted_only else [""])]
    run_benchmark(lambda: [row for password in passwords for row in _compare(options, password)])


if __name__ == "__main__":
    main()
