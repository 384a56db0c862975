"""The traffic between two idle hosts by kind of packet, compared with a release.

    python -m tests.bench.bench_idle_traffic [--engine VERSION] [--containers 40] [--seconds 300] [COMMIT]

One host runs the containers, on a created network. The IP packets of both directions are counted, and
extrapolated to a day. The slowest periodic test runs every 300 s. The four meshes run one after the other.
"""

from __future__ import annotations

import argparse
import time
from collections import Counter
from functools import partial
from typing import Final

from tests.bench.bench_starts import ANNOUNCING_S, DEADLINE_S, read_rows
from tests.bench.builds import install_build
from tests.bench.measure import Row, run_benchmark
from tests.lab.harness import engines
from tests.lab.harness.hosts import Lab
from tests.lab.helpers.other_builds import OTHER
from tests.releases import RELEASES

_RUN: Final = "docker run -d --init --net=shop busybox sleep 1d"


def _count(arguments: argparse.Namespace, release: str | None, *, is_encrypted: bool) -> Counter[str]:
    """Return the bytes per day of each kind of packet."""
    with Lab(engines.prepare(arguments.engine)) as lab:
        host, peer = lab.hosts(2)
        for each in (host, peer):
            install_build(each, release)
        host.run(f"{OTHER} launch {'--encrypt' if is_encrypted else ''}", timeout=300)
        target = f"--join {host.run(f'{OTHER} invite -q')}" if is_encrypted else f"--wait {host.ip}"
        peer.run(f"{OTHER} launch {target}", timeout=300)
        host.run(f"{OTHER} network create --subnet 10.48.0.0/22 shop")
        host.run(f"seq {arguments.containers} | xargs -P4 -I. {_RUN}", timeout=DEADLINE_S)
        time.sleep(ANNOUNCING_S)
        (sizes,) = read_rows(host, f"packet_bytes {arguments.seconds}")
    return Counter({kind: size * 86_400 // arguments.seconds for kind, size in sizes.items()})


def collect(arguments: argparse.Namespace) -> list[Row]:
    rows = []
    for name, is_encrypted in (("unencrypted", False), ("encrypted", True)):
        ours, theirs = (
            _count(arguments, code, is_encrypted=is_encrypted) for code in (None, arguments.commit)
        )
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
    parser.add_argument("commit", nargs="?", default=RELEASES[-1])
    parser.add_argument("--engine", default=engines.INSTALLED)
    parser.add_argument("--containers", type=int, default=40)
    parser.add_argument("--seconds", type=int, default=300)
    run_benchmark(partial(collect, parser.parse_args()))
