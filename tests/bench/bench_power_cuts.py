"""Seconds until many containers run again after a power cut, and after a restart of Docker.

    python -m tests.bench.bench_power_cuts [--engine VERSION] [CONTAINERS]

The containers are on a bridge, then on a created network after an encrypted launch, and then weave runs as
systemd services. systemd runs the engine in all three. Each figure is one run.
"""

from __future__ import annotations

import argparse
from typing import Final

from tests.bench.bench_containers import list_addresses, time_restart
from tests.bench.growth import Figures, render_growth
from tests.bench.measure import prepare_process
from tests.lab import engines
from tests.lab.hosts import Lab, LabHost
from tests.lab.systemd import boot_with_systemd

_DEADLINE_S: Final = 1800.0


def _fill(host: LabHost, count: int, network: str) -> None:
    run = f"docker run -d --init --restart=always --label bench --net={network} busybox sleep 1d"
    host.run(f"seq {count} | xargs -P4 -I. {run}", timeout=_DEADLINE_S)


def _measure(host: LabHost, count: int, bridge: Figures | None = None) -> Figures:
    figures = {}
    # In the other order, the plugin would wait for endpoints that the power cut has left in its journal.
    for name, down, up in (
        ("engine restart", host.stop_engine, host.start_engine),
        ("power cut", host.power_off, host.boot),
    ):
        before = list_addresses(host)
        seconds, running = time_restart(host, count, down, up)
        figures[f"{name}, s"] = seconds
        figures[f"{name}, bridge = 1"] = seconds / (bridge or figures)[f"{name}, s"]
        figures[f"{name}, not restarted"] = count - running
        figures[f"{name}, addresses changed"] = len(list_addresses(host) - before)
    return figures


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("containers", type=int, nargs="?", default=40)
    parser.add_argument("--engine", default=engines.INSTALLED)
    arguments = parser.parse_args()
    count = arguments.containers
    prepare_process()
    with Lab(engines.prepare(arguments.engine)) as lab:
        host = lab.host(1)
        boot_with_systemd(host)
        host.run("docker network create plain")
        _fill(host, count, "plain")
        bridge = _measure(host, count)
        host.run("docker ps -aq | xargs docker rm -f", timeout=_DEADLINE_S)
        host.run("weave launch --encrypt && weave network create --subnet 10.48.0.0/22 shop", timeout=300)
        _fill(host, count, "shop")
        containers = _measure(host, count, bridge)
        host.run("weave install-service", timeout=300)
        services = _measure(host, count, bridge)
    print(
        render_growth(
            f"{count} containers", {"bridge": bridge, "containers": containers, "services": services}
        )
    )


if __name__ == "__main__":
    main()
