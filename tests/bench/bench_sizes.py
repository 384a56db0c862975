"""The cost of every command and daemon event, on a host of the usual size and on a larger one.

    python -m tests.bench.bench_sizes [--engine VERSION] [--release COMMIT] [--aliases N] [FACTOR]

The usual host has 40 running containers with 20 labels each, 6 networks in use and 100 added names, and
a Compose project of 7 services. The larger one has FACTOR (10) times as many of each, but only 100 of its
containers run. With `--aliases`, each container has that many aliases.

A figure is the CPU time of all of the host's processes, including Docker, in one run. It is shown in
milliseconds, and as a multiple of `docker ps -a` at that size. Commands that take a container or a network
get one that is not part of those numbers.
"""

from __future__ import annotations

import argparse
import re
from typing import Final

from tests.bench.growth import Figures, render_growth
from tests.bench.measure import prepare_process
from tests.lab.compose import compose_plugin
from tests.lab.harness import engines
from tests.lab.harness.hosts import Lab, LabHost
from tests.lab.helpers.other_builds import DIRECTORY, install_release

_LIMIT_S: Final = 1800.0
_MAX_RUNNING: Final = 100
_SETTLE_S: Final = 3.5
_BASELINE: Final = "docker ps -a"
_READS: Final = (
    *(f"weave status {page}".strip() for page in ("", "peers", "connections", "dns", "ipam", "members")),
    *("weave status config", "weave report", "weave ps", "weave version", "weave dns-args", "weave env"),
    *("weave dns-lookup x1", "weave network ls", "weave network inspect net0", "weave invite ls"),
    *("weave doctor || true", "weave relaunch", "weave reset --force --dry-run"),
)
#: In this order. `join` stands for another host's launch.
_CHANGES: Final = (
    "weave network create extra",
    "docker run -d --init --name first --net=extra busybox sleep 1d",
    "docker run -d --init --name probe --net=net0 busybox sleep 1d",
    "docker stop probe",
    "docker start probe",
    "weave attach probe",
    "weave dns-add probe -h added.weave.local",
    "weave dns-remove probe -h added.weave.local",
    "weave detach probe",
    "weave expose --network net0",
    "weave hide --network net0",
    "weave discovery enable net0",
    "weave discovery disable net0",
    "docker rm -f first probe",
    "weave network rm extra",
    "cd /var/lib/shop && weave place s0",
    "cd /var/lib/shop && weave place",
    "weave invite",
    "join",
    "weave connectivity test || true",
    "weave relaunch --recreate router",
    "weave relaunch --recreate plugin",
    "weave stop",
    "weave launch --resume",
    "weave reset --force",
)


def _fill(host: LabHost, weave: str, factor: int, aliases: int) -> None:
    networks = 6 * factor
    router = "curl -sf -X PUT --unix-socket /run/weave/router.sock"
    host.run(f"{weave} launch --encrypt --proxy", timeout=_LIMIT_S)
    host.run(f"{router} 'localhost/network/net[0-{networks - 1}]'", timeout=_LIMIT_S)
    host.run(f"{weave} network wait net{networks - 1}", timeout=_LIMIT_S)
    host.run(f"{router} 'localhost/name/weave:extern/10.32.9.9?fqdn=x[1-{100 * factor}].weave.local'")
    labels = " ".join(f"-l traefik.http.routers.r{number}.rule=x" for number in range(20))
    lines = [
        f"{'run -d' if number < _MAX_RUNNING else 'create'} --init --net=net{number % networks} {labels}"
        + "".join(f" --network-alias=c{number}-{alias}" for alias in range(aliases))
        + " busybox sleep 1d"
        for number in range(40 * factor)
    ]
    compose_plugin.install(host)
    project = "services:\n" + "".join(f"  s{number}:\n    image: busybox\n" for number in range(7 * factor))
    host.run("mkdir -p /var/lib/shop && cat >/var/lib/shop/compose.yaml", stdin=project)
    host.run(f"xargs -L1 -P2 docker && sleep {_SETTLE_S}", stdin="\n".join(lines), timeout=_LIMIT_S)


def _measure(host: LabHost, other: LabHost, weave: str) -> Figures:
    def cost(command: str, settle_s: float = 0) -> float:
        line = re.sub("(^|&& )weave", lambda match: match[1] + weave, command)
        return float(host.run(f"python -m tests.bench.host_cpu {settle_s} '{line}'", timeout=_LIMIT_S))

    def join() -> float:
        token = host.run(f"{weave} invite -q")
        other.run(f"(sleep 1; weave launch --join {token}) >/dev/null 2>&1 &")
        connections = "curl -s localhost:6784/status/connections"
        return cost(f"until {connections} | grep -q established; do sleep 2; done", _SETTLE_S)

    figures = {_BASELINE: cost("; ".join([_BASELINE] * 10)) / 10}
    figures |= {command: cost(command) for command in _READS}
    figures |= {command: join() if command == "join" else cost(command, _SETTLE_S) for command in _CHANGES}
    return {command.partition(" || ")[0][:52]: value for command, value in figures.items()}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("factor", type=int, nargs="?", default=10)
    parser.add_argument("--engine", default=engines.INSTALLED)
    parser.add_argument("--release", help="measure this commit instead of the working tree")
    parser.add_argument("--aliases", type=int, default=0)
    arguments = parser.parse_args()
    prepare_process()
    weave = f"PYTHONPATH={DIRECTORY} python -P -m weave_cli" if arguments.release else "weave"
    columns = {}
    for label, factor in (("usual", 1), ("larger", arguments.factor)):
        with Lab(engines.prepare(arguments.engine)) as lab:
            host, other = lab.hosts(2)
            if arguments.release:
                install_release(host, arguments.release)
            _fill(host, weave, factor, arguments.aliases)
            columns[f"{label}, ms"] = figures = _measure(host, other, weave)
        columns[f"{label}/ps"] = {name: value / figures[_BASELINE] for name, value in figures.items()}
    columns["growth"] = {name: value / columns["usual, ms"][name] for name, value in figures.items()}
    print(render_growth("CPU time", columns))


if __name__ == "__main__":
    main()
