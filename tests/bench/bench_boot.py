"""Time for Docker and its containers to start when they use a network plugin.

    python -m tests.bench.bench_boot [--without-before] [ENGINE...]

Each scenario runs once, on a host with two containers that Docker restarts. They are on the plugin's network,
or on a bridge network if there is no plugin. The "naive plugin" is a no-op plugin in a container that leaves
its socket behind. It takes most of the time; --without-before skips it. Each row shows the seconds until the
engine responds and until all containers run (`down` after 90 s). systemd runs the engine. After a power-off,
the time includes namespace setup, systemd and its services.
"""

from __future__ import annotations

import functools
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from typing import Final

from tests.bench.docker_hosts import REPOSITORY
from tests.bench.measure import BenchError, Row, run_benchmark
from tests.lab import needs
from tests.lab.harness import engines
from tests.lab.harness.box import BoxError
from tests.lab.harness.hosts import EngineStartError, Lab, LabHost
from tests.lab.harness.shell import CommandError
from tests.lab.harness.systemd import boot_with_systemd
from weave_cli.base.constants import image_name

_COUNT: Final = 2
_CONTAINERS_TIMEOUT_S: Final = 90.0
_ENGINE_S: Final = 300.0
_TARGET_S: Final = 5.0
_DRIVER: Final = "bench-idle"
_NAMES: Final = tuple(f"held{number}" for number in range(_COUNT))


@dataclass(frozen=True, slots=True, kw_only=True)
class _Startup:
    """Startup times. `containers_s` is None if some containers did not start."""

    engine_s: float
    containers_s: float | None

    def __str__(self) -> str:
        up = "down" if self.containers_s is None else f"{self.containers_s:.1f}"
        return f"{self.engine_s:.1f} / {up} s"


def collect(versions: tuple[str, ...] = engines.VERSIONS, *, include_naive: bool = True) -> list[Row]:
    """Measure each engine version. Raises BenchError."""
    if reason := needs.unmet():
        raise BenchError(reason)
    rows = []
    for version in versions:
        try:
            with Lab(engines.prepare(version)) as lab:
                rows += _take(lab.host(1), version, include_naive=include_naive)
        except (CommandError, EngineStartError, engines.EngineUnavailableError, BoxError, OSError) as error:
            raise BenchError(f"engine {version}: {error}") from error
    return rows


def _take(host: LabHost, version: str, *, include_naive: bool) -> list[Row]:
    boot_with_systemd(host)
    bare = _measure(host, "bridge", _set_up_bridge)
    before = _measure(host, "idle", _set_up_naive_plugin) if include_naive else {}
    containers = _measure(host, "weave", _set_up_containers)
    host.run("weave reset --force", timeout=120)
    services = _measure(host, "weave", _set_up_services)
    rows = []
    for scenario in _SCENARIOS:
        if scenario in bare:
            slower_s = services[scenario].engine_s - bare[scenario].engine_s
            rows.append(
                Row(
                    measure=f"{version}, {scenario}: services",
                    value=str(services[scenario]),
                    baseline=f"no plugin {bare[scenario]}",
                    compared=f"{slower_s:+.1f} s",
                    target=f"<= +{_TARGET_S:.0f} s",
                    is_met=slower_s <= _TARGET_S and services[scenario].containers_s is not None,
                )
            )
        rows.append(
            Row(
                measure=f"{version}, {scenario}: weave in containers",
                value=str(containers[scenario]),
                baseline=f"naive plugin {before.get(scenario, 'skipped')}",
                target="none down",
                is_met=containers[scenario].containers_s is not None,
            )
        )
    return rows


def _measure(host: LabHost, network: str, set_up: Callable[[LabHost], None]) -> dict[str, _Startup]:
    """Measure startup after each kind of shutdown. `set_up` creates the network."""
    at_boot = host.at_boot
    set_up(host)
    for name in _NAMES:
        host.run(f"docker run -d --init --restart=always --net={network} --name {name} busybox sleep 1d")
    if set_up is _set_up_services:
        host.run("weave install-service", timeout=120)
    startups = {}
    for scenario, (down, applies_to_all) in _SCENARIOS.items():
        if applies_to_all or set_up in (_set_up_naive_plugin, _set_up_containers):
            with down(host):
                startups[scenario] = _start(host, is_awaited=applies_to_all)
                if not applies_to_all:
                    startups[scenario] = _restart_plugin(host, startups[scenario])
            label = set_up.__name__.removeprefix("_set_up_")
            print(
                f"{host.engine.version} {label} {scenario}: {startups[scenario]}", file=sys.stderr, flush=True
            )
    host.run(f"docker rm -f {' '.join(_NAMES)}", timeout=_ENGINE_S)
    if set_up is _set_up_naive_plugin:
        host.run("docker network rm idle; docker rm -f idle", timeout=_ENGINE_S)
        host.run("rm -f /run/docker/plugins/*.sock; ip link delete weave")
        host.at_boot = at_boot
    return startups


def _start(host: LabHost, *, is_awaited: bool) -> _Startup:
    start_time = time.monotonic()
    try:
        if host.is_on:
            host.start_engine()
        else:
            host.boot()
    except EngineStartError:
        # A missing plugin delays the engine for longer than the lab's timeout.
        host.run(
            f"timeout {_ENGINE_S:.0f} sh -c 'until docker version; do sleep 0.2; done'", timeout=_ENGINE_S + 5
        )
    engine_s = time.monotonic() - start_time
    while is_awaited and time.monotonic() - start_time < engine_s + _CONTAINERS_TIMEOUT_S:
        if set(_NAMES) <= set(host.run("docker ps --format '{{.Names}}'", timeout=_ENGINE_S).split()):
            return _Startup(engine_s=engine_s, containers_s=time.monotonic() - start_time)
        time.sleep(0.2)
    return _Startup(engine_s=engine_s, containers_s=None)


def _restart_plugin(host: LabHost, started: _Startup) -> _Startup:
    """Start the plugin manually, and time the containers from that moment."""
    start_time = time.monotonic()
    host.run("docker start $(docker ps -aq -f name='^weave' -f name=idle)", timeout=_ENGINE_S)
    while time.monotonic() - start_time < _CONTAINERS_TIMEOUT_S:
        if set(_NAMES) <= set(host.run("docker ps --format '{{.Names}}'", timeout=_ENGINE_S).split()):
            return _Startup(engine_s=started.engine_s, containers_s=time.monotonic() - start_time)
        time.sleep(0.2)
    return started


def _set_up_bridge(host: LabHost) -> None:
    host.run("weave setup", timeout=120)


def _set_up_containers(host: LabHost) -> None:
    host.run("weave launch", timeout=120)


def _set_up_services(host: LabHost) -> None:
    _set_up_containers(host)


def _set_up_naive_plugin(host: LabHost) -> None:
    def bring_bridge(on: LabHost) -> None:
        on.run("ip link add weave type bridge && ip link set weave up")

    def boot(on: LabHost) -> None:
        if boot_before is not None:
            boot_before(on)
        bring_bridge(on)

    boot_before = host.at_boot
    bring_bridge(host)
    host.at_boot = boot
    host.run(
        "docker run -d --restart=always --name idle --net=host --cap-drop=ALL --cap-add=NET_ADMIN"
        f" -v /run/docker/plugins:/run/docker/plugins -v {REPOSITORY}:{REPOSITORY}:ro -w {REPOSITORY}"
        f" {image_name()} python -m tests.bench.idle_plugin {_DRIVER} 10.99.0.0/16 60 leaving"
    )
    host.run(f"timeout 30 sh -c 'until [ -S /run/docker/plugins/{_DRIVER}.sock ]; do sleep 0.1; done'")
    host.run(f"docker network create -d {_DRIVER} --ipam-driver {_DRIVER} --subnet 10.99.0.0/16 idle")


@contextmanager
def _stopped(host: LabHost) -> Iterator[None]:
    host.stop_engine()
    yield


@contextmanager
def _killed(host: LabHost) -> Iterator[None]:
    host.kill_engine()
    yield


@contextmanager
def _without_power(host: LabHost) -> Iterator[None]:
    host.power_off()
    yield


@contextmanager
def _without_plugin(host: LabHost) -> Iterator[None]:
    """Power off, with the plugin's restart policy disabled."""
    ours = "$(docker ps -aq -f name='^weave' -f name=idle)"
    host.run(f"docker update --restart=no {ours}")
    host.power_off()
    yield
    host.run(f"docker update --restart=always {ours}")


@contextmanager
def _with_dead_socket(host: LabHost) -> Iterator[None]:
    """Kill the plugin, which leaves its socket behind, then the engine. The plugin does not restart."""
    plugin = "$(docker ps -q -f name='^weaveplugin' -f name=idle)"
    host.run(f"docker update --restart=no {plugin}; docker kill {plugin}", timeout=_ENGINE_S)
    host.kill_engine()
    yield
    host.run("docker update --restart=always $(docker ps -aq -f name='^weave' -f name=idle)")


#: For each scenario: how the host goes down, and whether it also applies without plugin containers.
_SCENARIOS: Final = {
    "TERM": (_stopped, True),
    "KILL": (_killed, True),
    "power-off": (_without_power, True),
    "power-off, plugin absent": (_without_plugin, False),
    "KILL, plugin dead with socket": (_with_dead_socket, False),
}


if __name__ == "__main__":
    arguments = sys.argv[1:]
    versions = tuple(name for name in arguments if not name.startswith("-")) or engines.VERSIONS
    run_benchmark(functools.partial(collect, versions, include_naive="--without-before" not in arguments))
