"""Hosts follow each change of a shared network, or say why they cannot."""

from __future__ import annotations

import json
import re
from pathlib import Path
from typing import Any

import pytest

from tests.advice import decided
from tests.lab.compose import compose_plugin
from tests.lab.doctor.diagnosis import find_fix
from tests.lab.harness.hosts import AS_DOCKER_USER, Lab, LabHost
from tests.lab.helpers.browser import open_page
from tests.lab.helpers.checks import assert_refused, until, wait_for_ping
from tests.lab.helpers.operations import address, at_once, networks, report, start
from tests.lab.helpers.queries import ask_router
from tests.lab.networks.shared import problems, run_on

Pair = tuple[LabHost, LabHost]

_GUIDE = Path(__file__).parents[3] / "docs/guides/moving.md"
_AS_NOBODY = "setpriv --reuid=65534 --regid=65534 --clear-groups"
_PHOTOS = "services: {db: {image: busybox, command: sleep 1d, init: true}}"


def subnets(host: LabHost) -> dict[str, str]:
    return {row["name"]: row["subnet"] for row in ask_router(host, "/network") if not row["removed"]}


def inspect(host: LabHost, name: str) -> list[dict[str, Any]]:
    return json.loads(host.run(f"weave network inspect {name}"))[0]["hostStates"]


def test_a_network_that_docker_removed_comes_back(launched_pair: Pair) -> None:
    _, host2 = launched_pair
    host2.run("weave network create shop")
    host2.run("docker run --name job --net=shop busybox true && docker network rm shop")
    until(lambda: networks(host2) == {"shop"}, 20, "the network is back")
    host2.run("weave network wait shop && docker start -a job")


def test_a_private_project_keeps_its_network_until_the_operator_shares_it(launched_pair: Pair) -> None:
    def compose(action: str) -> None:
        home.run(f"docker compose -p photos -f - {action}", stdin=_PHOTOS)

    server, home = launched_pair
    read_driver = "docker network inspect -f '{{.Driver}}' photos_default"
    compose_plugin.install(home)
    compose("up -d")
    server.run("weave network create photos_default")
    until(lambda: problems(home) == [("photos_default", "host2", "name-taken")], 30, "home sees the clash")
    assert_refused(home.sh("weave network wait photos_default"), "has a local network")
    compose("down")
    advice = find_fix(home, "is waiting for its operator")
    home.run(advice)  # only a comment
    compose("up -d")
    assert home.run(read_driver) == "bridge"

    compose("down")
    fix = decided(advice)
    assert_refused(home.sh(f"{_AS_NOBODY} {fix}"), "only root and users with access to Docker")
    assert not report(home).get("RefusedPrograms")
    home.run(f"{AS_DOCKER_USER} {fix}")
    assert home.run(read_driver) == "weave"
    until(lambda: not problems(server), 30, "no host waits")


@pytest.mark.night
def test_a_local_network_is_reported_and_becomes_shared_as_in_the_guide(launched_pair: Pair) -> None:
    host1, host2 = launched_pair
    for host, name in ((host1, "traefik"), (host2, "app")):
        host.run("docker network create proxy")
        run_on(host, name, "proxy", f"--network-alias {name}-alias")
    section = _GUIDE.read_text().partition("## Replace the network")[2].partition("\n## ")[0]
    output = host1.run(f"exec 2>&1; {' && '.join(re.findall('host1[$] (.*)', section))}")
    assert "host2 has a local network of that name" in output
    advice = find_fix(host2, "has a local network")
    host2.run(advice)
    assert host2.run("docker network inspect -f '{{.Driver}}' proxy") == "bridge", "it is only a comment"
    fix = decided(advice)
    assert fix.startswith("docker stop app")
    assert fix in section
    assert all(
        "On host2, run: weave doctor" in " ".join(text.split())
        for text in (output, host1.run("weave status"))
    )
    host2.run(fix)
    wait_for_ping(host1, "traefik", address(host2, "app"))
    assert "app-alias" in host2.run("docker inspect app")
    _, other = inspect(host1, "proxy")
    assert other["state"] == "ready" and other["freeAddresses"] > 0
    assert other["containers"] == [{"name": "app", "address": address(host2, "app"), "hub": False}]
    assert not problems(host1)


@pytest.mark.acts("undo a network's removal or change")
@pytest.mark.refrains("undo a network's removal or change")
def test_a_returning_host_keeps_used_networks_but_not_lesser_restrictions(launched_pair: Pair) -> None:
    host1, host2 = launched_pair
    host2.run("weave network create shop")
    tightened = {"back": "10.60.1.0/24", "idle": "10.60.2.0/24"}
    for name, subnet in tightened.items():
        host2.run(f"weave network create --subnet {subnet} {name}")
    web = run_on(host2, "web", "shop")
    run_on(host2, "db", "back")
    host2.run("docker stop weave")
    removal = host1.run("weave network rm shop 2>&1")
    for name, subnet in tightened.items():
        host1.run(f"weave network rm {name} && weave network create --internal --subnet {subnet} {name}")
    host2.run("docker start weave")

    until(
        lambda: "true" in host2.sh("docker network inspect -f {{.Internal}} idle").stdout, 30, "idle follows"
    )
    until(lambda: problems(host1) == [("back", "host2", "blocked")], 30, "host1 learns of the conflict")
    assert_refused(
        host2.sh("docker run --rm --net=back busybox true"), "outdated definition of network back", 125
    )
    host2.run(decided(find_fix(host2, "(internal=false)")))
    assert "default" not in host2.run("docker exec db ip route")

    assert "host2 is offline" in removal
    until(lambda: "shop" in networks(host1), 40, "the network in use is restored")
    run_on(host1, "client", "shop")
    wait_for_ping(host1, "client", web)
    assert not problems(host1)


@pytest.mark.night
def test_a_joining_host_neither_removes_nor_redefines_a_network(two_hosts: Pair) -> None:
    host1, host2 = two_hosts
    at_once(*(lambda host=host: host.run("weave launch", timeout=120) for host in two_hosts))
    host1.run("weave network create shop && weave network create blog")
    web = run_on(host1, "web", "shop")
    host1.run("docker network connect blog web")
    before = subnets(host1)
    host2.run("weave network create shop && weave network rm shop")
    host2.run("weave network create --internal --subnet 10.60.0.0/24 blog")
    host2.run("weave connect $HOST1")
    until(lambda: subnets(host2) == before, 40, "the new host has the mesh's networks")
    assert subnets(host1) == before
    host1.run("docker restart web")
    host2.run("weave network wait shop && weave network wait blog")
    run_on(host2, "client", "shop")
    wait_for_ping(host2, "client", web)
    assert not problems(host1)


@pytest.mark.night
def test_both_sides_of_a_partition_keep_working(lab: Lab, launched_pair: Pair, tmp_path: Path) -> None:
    host1, host2 = launched_pair
    host1.run("weave network create --isolate-containers edge && weave expose --network edge")
    start(host2, "traefik", "--network name=edge,driver-opt=works.weave.hub=true")
    start(host2, "app", "--net=edge")
    first, second = inspect(host1, "edge")
    assert first["exposure"]["addresses"]
    assert {row["name"]: row["hub"] for row in second["containers"]} == {"app": False, "traefik": True}

    # No other test uses this name, so the definitions are independent, and the earlier one wins.
    lab.cut(host2)
    for host in launched_pair:
        until(lambda host=host: report(host)["Router"].get("SilentPeers"), 60, "the other host is silent")
        assert "is offline" in host.run("weave network create wiki 2>&1")
    web = run_on(host1, "web", "wiki")
    db = run_on(host2, "db", "wiki")
    lab.heal(host2)
    expected = [("wiki", "host2", "conflict")]
    until(lambda: problems(host1) == problems(host2) == expected, 120, "both hosts name the conflict")
    host2.run("docker restart weave")
    until(lambda: problems(host2) == expected, 60, "the conflict outlasts a restart")
    run_on(host2, "cache", "wiki")
    wait_for_ping(host2, "cache", db)
    url = host1.run("weave status --web")
    with open_page(url, namespace=host1.outside("/proc/1/ns/net"), directory=tmp_path) as page:
        page.shows("Problems: 1 of 2 hosts")
        page.shows("Fix, on host2: weave doctor")
        page.shows("Exposed on host1 (hub)")
        page.shows("Hubs: traefik")
        page.save_screenshot(tmp_path / "conflict.png")
    host2.run(decided(find_fix(host2, "conflicting definition")))
    wait_for_ping(host2, "db", web)
    until(lambda: not problems(host1), 20, "the conflict is resolved")
    host1.run("weave hide --network edge")
