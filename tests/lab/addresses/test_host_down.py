"""Everyday commands work while the founder of the mesh is off, and that host returns by itself."""

import json
from functools import partial

import pytest

from tests.lab.compose import compose_plugin
from tests.lab.helpers.checks import until, wait_for_ping
from tests.lab.helpers.operations import (
    address,
    at_once,
    list_problems,
    networks,
    report,
    wait_for_connections,
)
from tests.lab.networks.shared import run_on

_SERVE = "docker run -d --init --name db --restart=always --net=shop busybox nc -ll -p 7000 -e echo hello"
#: It would be in the first reserve that the founder grants, if it had not been used as a fixed address.
_RUN_FIXED = "docker run --rm --net=small --ip 10.9.0.14 busybox true"
_PROJECT = """
services:
  app: {image: busybox, init: true, command: sleep 1d}
networks:
  default: {external: true, name: shop}
"""


@pytest.mark.night
def test_everyday_commands_work_while_the_founder_is_off(lab, three_hosts):
    founder, host, late = three_hosts
    # The founder divides the range alone, so it owns every subnet.
    founder.run("weave launch --encrypt && weave prime && weave network create shop", timeout=180)
    founder.run(f"weave network create --subnet 10.9.0.0/28 small && {_RUN_FIXED}")
    host.run(f"weave launch --join {founder.run('weave invite -q')}", timeout=180)
    wait_for_reserves(host, "shop", "small")
    run_on(founder, "old", "shop", "--restart=always")

    lab.cut(founder)  # otherwise the kernel would close its connections
    founder.run(_RUN_FIXED)
    founder.power_off()
    run_everyday_commands(host)
    check_visit_of_new_host(host, late)
    host.run("weave relaunch --log-level=debug", timeout=180)
    host.power_off()
    boot(lab, host)
    check_end_of_reserve(host)

    boot(lab, founder)
    wait_for_connections(founder, 1, timeout=120)
    old, db = (until(partial(address, *where), 60, "it runs") for where in ((founder, "old"), (host, "db")))
    assert old != db
    wait_for_ping(founder, "old", db, timeout=60)
    wait_for_reserves(host, "small")
    wait_for_reserves(founder, "blog")
    assert list_problems(founder, "daemons.reserve", "daemons.unreachable", "containers") == []


def count_free(host):
    return {reserve["Network"]: reserve["Free"] for reserve in report(host)["IPAM"].get("Reserves", ())}


def wait_for_reserves(host, *names):
    until(lambda: all(map(count_free(host).get, ("weave", *names))), 120, f"{host.name} has reserves")
    until(lambda: networks(host) >= {*names}, 60, "Docker has the networks")


def boot(lab, host):
    host.boot()
    lab.heal(host)
    until(lambda: "Plugin" in report(host), 120, f"weave runs on {host.name}")


def run_everyday_commands(host):
    host.run(f"docker run --rm --net=weave busybox true && {_SERVE}")
    compose_plugin.install(host)
    for action in ("up -d", "down"):
        host.run(f"docker compose -p site -f - {action}", stdin=_PROJECT)
    host.run("weave network create blog && docker run --rm --net=blog busybox true")
    host.run("weave expose --network shop")
    connect = f"busybox nc -w 2 {address(host, 'db')} 7000 </dev/null"
    until(lambda: host.run(connect) == "hello", 20, "the host reaches its container")


def check_visit_of_new_host(inviter, host):
    """A host joins, gets the networks and addresses, and hands the addresses back when it leaves."""
    host.run(f"weave launch --join {inviter.run('weave invite -q')}", timeout=180)
    assert networks(host) == {"shop", "small", "blog"}
    run_on(host, "new", "shop")
    wait_for_ping(host, "new", address(inviter, "db"), timeout=60)
    with host.terminal("exec weave forward -o json db:7000 0") as terminal:
        document = terminal.wait_for(r"\n}\n", within_s=60)
        port = json.loads(document[document.index("{") :])["data"]["localPort"]
        assert host.run(f"busybox nc 127.0.0.1 {port} </dev/null") == "hello"
    output = host.run("docker rm -f new && weave reset --force 2>&1", timeout=120)
    assert "Handed this host's addresses over" in output
    until(lambda: host.name not in str(report(inviter)["IPAM"]["Entries"]), 30, "it owns no addresses")


def check_end_of_reserve(host):
    """Once the reserve is used up, each refusal names the missing host."""
    for number in range(count_free(host)["small"]):
        run_on(host, f"small{number}", "small")
    problems = list_problems(host, "daemons.reserve")
    assert "daemons.reserve: this host has no addresses in reserve on network small" in problems
    fixed, *others = at_once(
        partial(host.sh, "docker run --rm --net=weave --ip 10.32.0.7 busybox true"),
        partial(host.sh, "docker run --rm --net=small busybox true"),
        partial(host.sh, "weave expose --network small"),
    )
    assert "10.32.0.7: it belongs to host1, which is unreachable" in fixed.stderr
    for result in others:
        assert "cannot reach host1" in result.stderr and "bring host1 back" in result.stderr, result
