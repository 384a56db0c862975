"""Duration of `docker run`, `weave dns-args` and `weave status` with this code and with an earlier release.

    python -m tests.bench.bench_releases [COMMIT]

Each build is installed in the same way on a host of its own, with Docker 28.5.
"""

from __future__ import annotations

import sys
from functools import partial
from typing import Final

from tests.bench.docker_hosts import REPOSITORY, Hosts, on_new_hosts, time_on
from tests.bench.measure import Row, alternate, paired_ratio, run_benchmark, spread
from tests.lab.helpers.other_builds import DIRECTORY, OTHER, install_release
from tests.releases import RELEASES

_RUNS: Final = 30
_IMPORT_LIBRARIES: Final = "python -c 'import click, docker'"
#: A measure's command, and its baseline's.
_COMMANDS: Final = {
    "docker run": ("docker run --rm --net=weave busybox true", "docker run --rm --net=plain busybox true"),
    "weave dns-args": (f"{OTHER} dns-args", _IMPORT_LIBRARIES),
    "weave status": (f"{OTHER} status", _IMPORT_LIBRARIES),
}


def collect(release: str, hosts: Hosts) -> list[Row]:
    """Compare each build with the baseline on its own host, and with the other build."""
    new, old = hosts
    new.run(f"mkdir -p {DIRECTORY} && cp -r {REPOSITORY}/weave_cli {DIRECTORY}")
    install_release(old, release)
    for host in hosts:
        host.run(f"python -m compileall -fq {DIRECTORY} && {OTHER} launch", timeout=300)
        host.run(f"docker network create plain && {' && '.join(_COMMANDS['docker run'])}")
    rows = []
    for measure, (command, baseline) in _COMMANDS.items():
        samples = alternate(
            _RUNS,
            new=partial(time_on, new, command),
            new_baseline=partial(time_on, new, baseline),
            old=partial(time_on, old, command),
            old_baseline=partial(time_on, old, baseline),
        )
        rows += [
            Row(
                measure=f"{measure}, {label}",
                value=spread(samples[build], "ms"),
                baseline=spread(samples[f"{build}_baseline"], "ms"),
                compared=f"{paired_ratio(samples[build], samples[f'{build}_baseline']):.2f}",
            )
            for build, label in (("new", "this code"), ("old", release))
        ]
        rows.append(
            Row(
                measure=f"{measure}, this code against {release}",
                value=spread(samples["new"], "ms"),
                baseline=spread(samples["old"], "ms"),
                compared=f"{paired_ratio(samples['new'], samples['old']):.2f}",
            )
        )
    return rows


if __name__ == "__main__":
    commit = sys.argv[1] if len(sys.argv) > 1 else RELEASES[-1]
    run_benchmark(partial(on_new_hosts, partial(collect, commit), engine="28.5"))
