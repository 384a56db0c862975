"""Containers get the same IP and MAC addresses again after a restart, a replacement or a power cut."""

import json
from functools import partial

import pytest

from tests.lab.compose import compose_plugin
from tests.lab.helpers.checks import until, wait_for_ping
from tests.lab.helpers.operations import address, at_once, launch_joined, list_problems, wait_for_connections
from tests.lab.helpers.queries import enter, find_pid
from tests.lab.networks.shared import run_on
from tests.lab.programs.recreate import RECREATE

_RUN = "docker run -d --init --name app --net shop busybox sleep 1d"
_COMPOSE = "docker compose -p site -f /tmp/site.json"
_BEGIN_EDIT = "docker stop app && docker rename app app-old"
_ROLL_BACK = "docker rm -f app && docker rename app-old app && docker start app"
_PROJECT = {
    "services": {"app": {"image": "busybox", "init": True, "command": "sleep 1d", "container_name": "app"}},
    "networks": {"default": {"external": True, "name": "shop"}},
}
_REPLACEMENTS = {
    "after another container": f"docker rm -f app && docker run --rm --net shop busybox true && {_RUN}",
    "from inspect data": f"{RECREATE} app",
    "Portainer's Edit": f"{_BEGIN_EDIT} && {_RUN} && docker rm app-old",
    "rollback without a start": f"{_BEGIN_EDIT} && ! {_RUN.replace('--init', '-u missing')} && {_ROLL_BACK}",
    "rollback after a start": f"{_BEGIN_EDIT} && {_RUN} && {_ROLL_BACK}",
    "rollback by name": (
        f"{_BEGIN_EDIT} && {_RUN} && docker rename app bad && docker stop bad"
        " && docker rename app-old app && docker start app"
    ),
    "rollback by a start": "docker stop app && docker start bad && docker rm app && docker rename bad app",
    "correction after a rollback": (
        f"{_BEGIN_EDIT} && {_RUN} && docker stop app && docker start app-old"
        f" && docker stop app-old && docker rm app && {_RUN} && docker rm app-old"
    ),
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


def read_interface(host, container):
    """Return the MAC address of the container's weave interface, and then its IPv4 and IPv6 addresses."""
    links = json.loads(host.run(f"nsenter --target {find_pid(host, container)} --net ip -j address"))
    link = next((link for link in links if link["ifname"].startswith("ethwe")), None)
    assert link, f"{container} has no weave interface"
    return [link["address"], *(row["local"] for row in link["addr_info"] if row["scope"] == "global")]


@pytest.fixture
def pair_with_compose(joined_pair):
    compose_plugin.install(joined_pair[0])
    yield joined_pair
    joined_pair[0].run("rm $DOCKER_CONFIG/cli-plugins/docker-compose")


def test_a_replacement_gets_the_address_of_the_container_whose_name_it_takes(pair_with_compose):
    host1, host2 = pair_with_compose
    host1.run(f"cat >/tmp/site.json && {_RUN}", stdin=json.dumps(_PROJECT))
    run_on(host2, "client", "shop")
    first = address(host1, "app")
    wait_for_ping(host2, "client", first)
    for way, script in _REPLACEMENTS.items():
        host1.run(script, timeout=120)
        assert address(host1, "app") == first, way
        # A single packet, which an outdated ARP entry would lose.
        assert host2.sh(f"{enter(host2, 'client')} ping -c1 -W20 {first}").status == 0, way

    host1.run("docker rm -f app && docker restart weaveplugin")
    until(lambda: host1.run("docker run --rm --net shop busybox true") == "", 60, "the plugin serves again")
    assert run_on(host1, "app", "shop") == first
    host1.run(f"docker stop app && docker rename app backup && {_RUN} && docker start backup")
    assert address(host1, "app") == first != address(host1, "backup")


@pytest.mark.night
def test_a_mac_address_stays_with_its_container_and_not_with_the_ip_address(launched_pair):
    host1, host2 = launched_pair
    run_on(host1, "web", "weave")
    mac, ip = read_interface(host1, "web")
    # The address is also kept if the router is slow to confirm it.
    host1.run("docker stop web && docker pause weave")
    host1.run("(sleep 4; docker unpause weave) & docker start web; wait")
    assert read_interface(host1, "web") == [mac, ip]

    host1.run("docker rm -f web")
    assert run_on(host1, "site", "weave", f"--mac-address {mac}") != ip, "a released address is used last"
    run_on(host1, "next", "weave", f"--ip {ip}")
    assert read_interface(host1, "next")[0] != mac
    wait_for_ping(host1, "site", ip)

    run_on(host1, "near", "weave", f"--mac-address {mac}")
    run_on(host2, "far", "weave", f"--mac-address {mac}")
    (problem,) = list_problems(host1)
    assert f"the MAC address {mac} is used by container near, container site, a container on host2" in problem


def test_an_explicitly_released_address_is_allocated_again(launched_host):
    host = launched_host
    for _ in range(2):
        assert host.run("weave expose net:10.32.80.0/24") == "10.32.80.1"
        host.run("weave hide net:10.32.80.0/24")
    api = "curl -sSf --unix-socket /run/weave/router.sock"
    for path in ("script", "script/10.32.80.1", "script"):
        assert host.run(f"{api} -X POST localhost/ip/script/10.32.80.0/24") == "10.32.80.1/24"
        host.run(f"{api} -X DELETE localhost/ip/{path}")


@pytest.mark.night
def test_addresses_outlast_a_power_cut(two_hosts):
    host1, host2 = two_hosts
    launch_joined(two_hosts, "--ipv6")
    run = "run -d --init --restart=always --name %s busybox sleep 1d"
    host1.run(f"docker -H unix:///var/run/weave/weave.sock {run % 'proxied'}")
    host1.run(f"docker {run % 'attached'} && weave attach 10.32.9.1/12 attached")
    run_on(host1, "plugged", "weave", "--restart=always")
    job = run_on(host1, "job", "weave")
    run_on(host2, "client", "weave")

    def read_interfaces():
        """Before Docker 29, a container of the plugin gets a new IPv6 address at each start."""
        plugged = read_interface(host1, "plugged")[:2]
        return {"plugged": plugged} | {name: read_interface(host1, name) for name in ("proxied", "attached")}

    before = read_interfaces()
    for target in before["proxied"][1:]:
        wait_for_ping(host2, "client", target)

    host1.power_off()
    host1.boot()
    until(lambda: len(read_interface(host1, "proxied")) == 3, 90, "the proxy has attached the container")
    until(lambda: host1.run("weave attach 10.32.9.1/12 attached"), 60, "the other container is attached")
    until(lambda: read_interfaces() == before, 90, "all are as before")

    # The address of a container that did not start again is kept, but another one may ask for it.
    host1.run(f"docker {run % 'heir'}")
    until(lambda: host1.run(f"weave attach {job}/12 heir"), 90, "the new container has the address")
    wait_for_connections(host1, 1, timeout=120)
    for target in before["proxied"][1:]:
        wait_for_ping(host2, "client", target, timeout=60)

    # An interface keeps its MAC address when its first IP address moves to another container.
    host1.run("weave attach 10.32.9.2/12 attached && weave detach 10.32.9.1/12 attached")
    host1.run(f"docker {run % 'next'} && weave attach 10.32.9.1/12 next")
    assert read_interface(host1, "next")[0] != read_interface(host1, "attached")[0]
    for target in ("10.32.9.1", "10.32.9.2"):
        wait_for_ping(host2, "client", target)


def call_ipam(host, method, subnet, **fields):
    """Call the plugin's IPAM driver as Docker does. Returns the address in the response."""
    body = json.dumps({"PoolID": f"weave-{subnet}-{subnet}", **fields})
    socket = "--unix-socket /run/docker/plugins/weavemesh.sock"
    response = json.loads(host.run(f"curl -sS {socket} -d '{body}' http://plugin/IpamDriver.{method}"))
    assert not response.get("Error") and not response.get("Err"), response
    return response.get("Address", "").partition("/")[0]


@pytest.mark.night
def test_requests_that_name_the_container_get_its_last_addresses(host):
    """Debian has no Docker 29, so this sends its requests: IPv4 first, then IPv6, both with the name."""
    launch_joined([host], "--ipv6")
    subnets = "docker network inspect -f '{{range .IPAM.Config}}{{.Subnet}} {{end}}' weave"
    subnet, subnet6 = host.run(subnets).split()

    def request(name):
        options = {"com.docker.network.endpoint.name": name}
        ipv4 = call_ipam(host, "RequestAddress", subnet, Address="", Options=options)
        ipv6 = call_ipam(host, "RequestAddress", subnet6, Address="", Options=options)
        call_ipam(host, "ReleaseAddress", subnet, Address=ipv4)
        return ipv4, ipv6

    last = {name: run_on(host, name, "weave") for name in ("web", "web1", "db", "db.1", "db-1", "removed")}
    host.run(f"docker stop {' '.join(last)} && docker rm removed")
    first = dict(zip(last, at_once(*(partial(request, name) for name in last)), strict=True))
    assert {name: ipv4 for name, (ipv4, _) in first.items()} == last
    assert len({ipv6 for _, ipv6 in first.values()}) == len(last)

    host.run("docker rename web old && docker create --name web --net=weave busybox")
    assert request("old") == first["web"]
    assert request("web")[0] == last["web"], "the new holder of the name inherits the address"

    # Docker does not answer while it starts containers after a reboot.
    host.kill_engine()
    assert at_once(partial(request, "old"), partial(request, "db")) == [first["web"], first["db"]]
    host.start_engine()
