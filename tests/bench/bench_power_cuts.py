"""Seconds until many containers run again after a power cut, and after a restart of Docker.

    python -m tests.bench.bench_power_cuts [--engine VERSION] [--release COMMIT] [--no-compose] [CONTAINERS]

The containers belong to six Compose projects, each with a network of its own and a database that the others
depend on. The networks are Docker's overlays, then bridges, then weave's after an encrypted launch, and then
weave runs as systemd services. systemd runs the engine in all four. Each figure is one run. The CPU time is
that from the power cut until all containers run. `--release` adds a column for that commit, in containers.
With `--no-compose`, the same containers belong to no project, as after `docker run`.
"""

from __future__ import annotations

import argparse
import os
from functools import partial
from typing import Final

from tests.bench.bench_containers import list_addresses, time_restart
from tests.bench.growth import Figures, render_growth
from tests.bench.measure import prepare_process
from tests.bench.start_cost import PROGRAMS
from tests.lab.harness import engines
from tests.lab.harness.hosts import Lab, LabHost
from tests.lab.harness.systemd import boot_with_systemd
from tests.lab.helpers.other_builds import DIRECTORY, install_release

_DEADLINE_S: Final = 1800.0
_PROJECTS: Final = 6


def _fill(host: LabHost, count: int, create_network: str, prefix: str, *, in_projects: bool) -> None:
    networks = [f"{prefix}{number}" for number in range(_PROJECTS)]
    host.run(" && ".join(f"{create_network} {name}" for name in networks), timeout=300)
    lines = []
    for number in range(count):
        name = networks[number % _PROJECTS]
        service, needs = ("db", "") if number < _PROJECTS else (f"app{number}", "db:service_started:false")
        labels = {"project": name, "service": service, "depends_on": needs, "oneoff": "False"}
        options = " ".join(f"--label com.docker.compose.{key}={value}" for key, value in labels.items())
        lines.append(f"--net={name} {options if in_projects else ''} busybox sleep 1d")
    run = "docker run -d --init --restart=always --label bench"
    host.run(f"xargs -L1 {run}", stdin="\n".join(lines), timeout=_DEADLINE_S)


def _read_cpu_s(host: LabHost, program: str) -> float:
    """Since the program's start, with the programs that it has run."""
    pids = host.sh(f"exec pgrep -f '{PROGRAMS[program]}'").stdout.split()
    stats = (host.run(f"cat /proc/{pid}/stat").rpartition(")")[2].split() for pid in pids)
    return sum(int(ticks) for fields in stats for ticks in fields[11:15]) / os.sysconf("SC_CLK_TCK")


def _measure(host: LabHost, count: int, overlay: Figures | None = None) -> Figures:
    figures = {}
    # In the other order, the plugin would wait for endpoints that the power cut has left in its journal.
    for name, down, up in (
        ("engine restart", host.stop_engine, host.start_engine),
        ("power cut", host.power_off, host.boot),
    ):
        before = list_addresses(host)
        seconds, running = time_restart(host, count, down, up)
        figures[f"{name}, s"] = seconds
        figures[f"{name}, overlay = 1"] = seconds / (overlay or figures)[f"{name}, s"]
        figures[f"{name}, not restarted"] = count - running
        figures[f"{name}, addresses changed"] = len(list_addresses(host) - before)
    return figures | {f"CPU time of {program}, s": _read_cpu_s(host, program) for program in PROGRAMS}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("containers", type=int, nargs="?", default=40)
    parser.add_argument("--engine", default=engines.INSTALLED)
    parser.add_argument("--release")
    parser.add_argument("--no-compose", action="store_true")
    arguments = parser.parse_args()
    count = arguments.containers
    fill = partial(_fill, in_projects=not arguments.no_compose)
    prepare_process()
    with Lab(engines.prepare(arguments.engine)) as lab:
        host = lab.host(1)
        boot_with_systemd(host)
        host.run(f"docker swarm init --advertise-addr {host.ip}")
        fill(host, count, "docker network create -d overlay --attachable", "overlay")
        columns = {"overlay": (overlay := _measure(host, count))}
        host.replace()
        boot_with_systemd(host)
        fill(host, count, "docker network create", "plain")
        columns["bridge"] = _measure(host, count, overlay)
        host.run("docker ps -aq | xargs docker rm -f", timeout=_DEADLINE_S)
        host.run("docker network prune -f && weave launch --encrypt", timeout=300)
        fill(host, count, "weave network create", "shop")
        columns["containers"] = _measure(host, count, overlay)
        host.run("weave install-service", timeout=300)
        columns["services"] = _measure(host, count, overlay)
        if arguments.release:
            host.replace()
            boot_with_systemd(host)
            install_release(host, arguments.release)
            weave = f"env -C / PYTHONPATH={DIRECTORY} python -m weave_cli"
            host.run(f"{weave} launch --encrypt", timeout=300)
            fill(host, count, f"{weave} network create", "shop")
            columns[arguments.release] = _measure(host, count, overlay)
    print(render_growth(f"{count} containers", columns))


if __name__ == "__main__":
    main()
