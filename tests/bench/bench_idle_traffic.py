"""The traffic between two idle hosts, compared with another release.

    python -m tests.bench.bench_idle_traffic RELEASE [--seconds 300]

RELEASE is a directory with that release's `weave_cli`. All pairs run at once. The IP packets of both
directions are counted, and extrapolated to a day. The slowest periodic test runs every 300 s.
"""

from __future__ import annotations

import argparse
import socket
import time
from collections import Counter
from contextlib import suppress
from pathlib import Path

from tests.bench.measure import Row, run_benchmark
from tests.bench.routers import Node, nodes
from tests.kernel.harness.namespaces import call_in

_ETH_P_ALL = 3
_ETH_P_IP = 0x0800
_SO_RCVBUFFORCE = 33
_SETTLE_S = 30
_PASSWORDS = {"unencrypted": "", "encrypted": "a password of this measurement"}


def _start(near: Node, far: Node, password: str, release: Path | None) -> Node:
    for node in (near, far):
        node.password = password
        if release:  # the router imports from its working directory first
            (node.directory / "weave_cli").symlink_to(release.resolve() / "weave_cli")
        node.start_router(*([near.address] if node is far else []))
        node.wait_until_ready()
    far.wait_until_connected()
    return far


def _capture() -> socket.socket:
    capture = socket.socket(socket.AF_PACKET, socket.SOCK_DGRAM | socket.SOCK_NONBLOCK)
    capture.setsockopt(socket.SOL_SOCKET, _SO_RCVBUFFORCE, 1 << 25)
    capture.bind(("eth0", _ETH_P_ALL))
    return capture


def _classify(packet: bytes) -> str:
    if packet[9] == socket.IPPROTO_TCP:
        return "TCP data" if len(packet) > 20 + 4 * (packet[32] >> 4) else "empty TCP"
    if int.from_bytes(packet[6:8]) & 0x3FFF:
        return "fragments"
    return "large UDP" if len(packet) > 1000 else "small UDP"


def _count(capture: socket.socket, seconds: int) -> Counter[str]:
    """Return the bytes per day of each kind of packet."""
    counts: Counter[str] = Counter()
    with capture, suppress(BlockingIOError):
        while True:
            packet, (_, protocol, *_) = capture.recvfrom(1 << 16)
            if protocol == _ETH_P_IP:
                counts[_classify(packet)] += len(packet) * 86_400 // seconds
    return counts


def collect(release: Path, seconds: int) -> list[Row]:
    cases = [(name, code) for name in _PASSWORDS for code in (None, release)]
    with nodes(2 * len(cases)) as hosts:
        unused = iter(hosts)
        ends = [_start(next(unused), next(unused), _PASSWORDS[name], code) for name, code in cases]
        time.sleep(_SETTLE_S)
        captures = [call_in(end.name, _capture) for end in ends]
        time.sleep(seconds)
        counts = {case: _count(capture, seconds) for case, capture in zip(cases, captures, strict=True)}
    rows = []
    for name in _PASSWORDS:
        ours, theirs = counts[name, None], counts[name, release]
        ratio = ours.total() / theirs.total()
        rows.append(
            Row(
                measure=f"{name}, per day",
                value=_format(ours.total()),
                baseline=_format(theirs.total()),
                compared=f"{ratio:.2f} x baseline",
            )
        )
        for kind in sorted(ours | theirs):
            rows.append(Row(measure=f"  {kind}", value=_format(ours[kind]), baseline=_format(theirs[kind])))
    return rows


def _format(size: int) -> str:
    return f"{size / 1e6:.1f} MB"


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("release", type=Path)
    parser.add_argument("--seconds", type=int, default=300)
    options = parser.parse_args()
    run_benchmark(lambda: collect(options.release, options.seconds))
