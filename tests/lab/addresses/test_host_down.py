"""Everyday commands work while any one host is off, and that host returns by itself."""

from __future__ import annotations

import json
from collections.abc import Iterator, Sequence
from functools import partial
from typing import Final

import pytest

from tests.lab.checks import until, wait_for_ping
from tests.lab.compose import compose_plugin
from tests.lab.hosts import Lab, LabHost
from tests.lab.operations import address, at_once, list_problems, report, wait_for_connections
from tests.lab.other_builds import OTHER, install_release

#: 0.5.0, the last release without reserves.
_RELEASE: Final = "cd061dc1"
_LAUNCH_S: Final = 300
_RUN: Final = "docker run -d --init"
_PROJECT: Final = """
services:
  app: {image: busybox, init: true, command: sleep 1d}
networks:
  default: {external: true, name: blog}
"""

pytestmark = pytest.mark.timeout(1500)


@pytest.fixture
def hosts(three_hosts: tuple[LabHost, ...]) -> Iterator[tuple[LabHost, ...]]:
    yield three_hosts
    at_once(*(host.replace for host in three_hosts))  # they have Compose, and may have other images


def _count_free(host: LabHost) -> dict[str, int]:
    return {reserve["Network"]: reserve["Free"] for reserve in report(host)["IPAM"].get("Reserves", ())}


def _wait_for_reserves(host: LabHost, *networks: str) -> None:
    until(
        lambda: all(_count_free(host).get(name, 0) >= 8 for name in networks), 60, f"{host.name} has reserves"
    )
    until(lambda: host.run(f"docker network inspect {' '.join(networks)}"), 60, "Docker has the networks")


def _power_off(lab: Lab, host: LabHost) -> None:
    lab.cut(host)  # otherwise the kernel would close its connections
    host.power_off()


def _boot(lab: Lab, host: LabHost) -> None:
    host.boot()
    lab.heal(host)
    until(lambda: "Plugin" in report(host), 120, f"weave runs on {host.name}")


def _form_mesh(hosts: Sequence[LabHost], weave: str) -> None:
    """The founder divides the range alone, so it owns every subnet."""
    founder, *others = hosts
    founder.run(f"{weave} launch --encrypt && {weave} prime", timeout=_LAUNCH_S)
    founder.run(f"{weave} network create shop")
    join = f"{weave} launch --join {founder.run(f'{weave} invite -q --uses 2')}"
    at_once(*(partial(host.run, join, timeout=_LAUNCH_S) for host in others))
    founder.run(f"{weave} network create blog")


def _run_everyday_commands(host: LabHost) -> None:
    host.run("docker run --rm --net=weave busybox true")
    host.run(f"{_RUN} --name {host.name}-db --restart=always --net=shop busybox nc -ll -p 7000 -e echo hello")
    compose_plugin.install(host)
    for action in ("up -d", "down"):
        host.run(f"docker compose -p blog -f - {action}", stdin=_PROJECT)
    host.run(f"weave network create {host.name}-net && docker run --rm --net={host.name}-net busybox true")
    host.run("weave expose --network shop")
    connect = f"busybox nc -w 2 {address(host, f'{host.name}-db')} 7000 </dev/null"
    until(lambda: host.run(connect) == "hello", 20, "the host reaches its container")


def _check_outage(lab: Lab, hosts: Sequence[LabHost], down: LabHost) -> None:
    for host in hosts:
        _wait_for_reserves(host, "weave", "shop", "blog")
    down.run(f"{_RUN} --name old --restart=always --net=shop busybox sleep 1d")
    _power_off(lab, down)
    one, other = (host for host in hosts if host is not down)
    at_once(partial(_run_everyday_commands, one), partial(_run_everyday_commands, other))

    with one.terminal(f"exec weave forward -o json {other.name}-db:7000 0") as terminal:
        document = terminal.wait_for(r"\n}\n", within_s=60)
        port = json.loads(document[document.index("{") :])["data"]["localPort"]
        assert one.run(f"busybox nc 127.0.0.1 {port} </dev/null") == "hello"

    new = lab.host(4)
    new.run(f"weave launch --join {other.run('weave invite -q')}", timeout=_LAUNCH_S)
    until(lambda: new.run("docker network inspect shop"), 60, "the new host has the network")
    new.run(f"{_RUN} --name new --net=shop busybox sleep 1d")
    wait_for_ping(new, "new", address(one, f"{one.name}-db"), timeout=60)
    new.run("docker rm -f new && weave reset", timeout=120)

    one.run("weave relaunch --log-level=debug", timeout=_LAUNCH_S)
    _power_off(lab, other)
    one.run("docker run --rm --net=blog busybox true")
    _boot(lab, other)
    other.run("docker run --rm --net=blog busybox true")

    _boot(lab, down)
    wait_for_connections(down, 2, timeout=120)
    containers = [(down, "old"), (one, f"{one.name}-db"), (other, f"{other.name}-db")]
    addresses = {until(partial(address, host, name), 60, f"{name} runs") for host, name in containers}
    assert len(addresses) == 3
    for target in addresses:
        wait_for_ping(down, "old", target, timeout=60)
    _wait_for_reserves(down, f"{one.name}-net", f"{other.name}-net")
    assert list_problems(down, "daemons.reserve", "daemons.unreachable", "containers") == []


@pytest.mark.parametrize("down", [1, *(pytest.param(number, marks=pytest.mark.night) for number in (2, 3))])
def test_everyday_commands_while_a_host_is_off(lab: Lab, hosts: tuple[LabHost, ...], down: int) -> None:
    _form_mesh(hosts, "weave")
    _check_outage(lab, hosts, hosts[down - 1])


@pytest.mark.night
def test_upgraded_mesh_survives_its_founder(lab: Lab, hosts: tuple[LabHost, ...]) -> None:
    for host in hosts:
        install_release(host, _RELEASE)
    _form_mesh(hosts, OTHER)
    for host in reversed(hosts):  # so the reserves come from a router of that release
        host.run("weave relaunch", timeout=_LAUNCH_S)
        _wait_for_reserves(host, "weave", "shop", "blog")
    _check_outage(lab, hosts, hosts[0])


def test_lone_host_uses_up_its_reserve_and_names_the_missing_host(
    lab: Lab, two_hosts: tuple[LabHost, LabHost]
) -> None:
    host1, host2 = two_hosts
    host1.run("weave launch && weave prime && weave network create --subnet 10.9.0.0/28 small", timeout=180)
    host2.run("weave launch --wait $HOST1", timeout=180)
    until(lambda: _count_free(host2) == {"weave": 4096, "small": 3}, 30, "host2 has its reserves")
    until(lambda: host2.run("docker network inspect small"), 30, "Docker has the network")
    lab.cut(host1)
    _power_off(lab, host2)
    _boot(lab, host2)
    for _ in range(3):
        host2.run(f"{_RUN} --net=small busybox sleep 1d")
    assert "daemons.reserve: this host has no addresses in reserve on network small" in list_problems(
        host2, "daemons.reserve"
    )
    run, fixed, expose = at_once(
        partial(host2.sh, "docker run --rm --net=small busybox true"),
        partial(host2.sh, "docker run --rm --net=weave --ip 10.32.0.7 busybox true"),
        partial(host2.sh, "weave expose --network small"),
    )
    assert "10.32.0.7: it belongs to host1, which is unreachable" in fixed.stderr
    for result in (run, expose):
        assert "cannot reach host1" in result.stderr and "bring host1 back" in result.stderr, result

    lab.heal(host1)
    until(lambda: _count_free(host2)["small"] >= 2, 120, "the reserve is refilled")
