"""A container that takes the name of a removed one gets its address."""

import json
from functools import partial

import pytest

from tests.lab.addresses.ipam_calls import call_ipam
from tests.lab.checks import wait_for_ping
from tests.lab.compose import compose_plugin
from tests.lab.matrix import on_engines
from tests.lab.operations import address, at_once, start
from tests.lab.recreate import RECREATE

_RUN = "docker run -d --init --name app --net shop busybox sleep 1d"
_COMPOSE = "docker compose -p site -f /tmp/site.json"
_PROJECT = {
    "services": {"app": {"image": "busybox", "init": True, "command": "sleep 1d", "container_name": "app"}},
    "networks": {"default": {"external": True, "name": "shop"}},
}
_WAYS = {
    "by hand": f"docker rm -f app && {_RUN}",
    "after another container": f"docker rm -f app && docker run --rm --net shop busybox true && {_RUN}",
    "from inspect data": f"{RECREATE} app",
    "disconnected first": (
        f"docker stop app && docker rename app old && docker network disconnect shop old && {_RUN}"
    ),
    "connected later": (
        f"docker rm -f app && {_RUN.replace('shop', 'bridge')} && docker network connect shop app"
    ),
    "into Compose": f"docker rm -f app && {_COMPOSE} up -d",
    "Compose update": f"{_COMPOSE} up -d --force-recreate app",
    "Compose down and up": f"{_COMPOSE} down && {_COMPOSE} up -d",
}


@pytest.mark.night
@pytest.mark.timeout(900)
@on_engines("20.10", "28.5")
@pytest.mark.parametrize("option", ["", "--isolate-containers"])
def test_other_hosts_reach_a_replacement_at_once_at_the_same_address(launched_pair, option):
    host1, host2 = launched_pair
    compose_plugin.install(host1)
    host1.run(f"echo '{json.dumps(_PROJECT)}' >/tmp/site.json")
    host1.run(f"weave network create {option} shop && weave network wait shop && {_RUN}")
    start(host2, "client", "--net name=shop,driver-opt=works.weave.hub=true $(weave dns-args)")
    first = address(host1, "app")
    wait_for_ping(host2, "client", first)
    for way, script in _WAYS.items():
        host1.run(script, timeout=120)
        assert address(host1, "app") == first, way
        # A single packet, which an outdated ARP entry would lose.
        assert host2.sh(f"docker exec client ping -c1 -W5 {first}").status == 0, way

    host1.run(f"docker rm -f app && weave relaunch && {_RUN}", timeout=200)
    assert address(host1, "app") == first
    wait_for_ping(host2, "client", "app")

    host1.run(f"docker stop app && docker rename app backup && {_RUN} && docker start backup")
    assert address(host1, "backup") == first != address(host1, "app")


def test_replacements_that_docker_names_inherit_even_if_they_start_together(launched_host):
    """Debian has no Docker 29, so this sends its requests."""
    host = launched_host
    subnet = host.run("docker network inspect -f '{{(index .IPAM.Config 0).Subnet}}' weave")

    def request(name):
        options = {"com.docker.network.endpoint.name": name}
        granted = call_ipam(host, "RequestAddress", subnet, Address="", Options=options)
        call_ipam(host, "ReleaseAddress", subnet, Address=granted)
        return granted

    names = ["web", "db", "cache"]
    before = [start(host, name) for name in names]
    host.run("docker stop -t0 cache && docker rename cache backup && docker rm -f web db")
    web, db, cache = at_once(*(partial(request, name) for name in names))
    assert [web, db] == before[:2]
    assert cache not in before
