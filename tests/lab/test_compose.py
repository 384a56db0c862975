"""Compose files on the network: the very one of docs/networks.md, also under an engine with live-restore."""

from __future__ import annotations

import json
from pathlib import Path

from tests.lab.asking import address, launch_joined
from tests.lab.checks import pings, resolves, until
from tests.lab.hosts import LabHost
from tests.lab.leftovers import owned

PAGE = Path(__file__).parents[2] / "docs/networks.md"
LIVE = "mkdir -p /etc/docker && cat >/etc/docker/daemon.json && kill -HUP $(cat /run/docker.pid)"

SHOP = """
version: "3.7"
services:
  web: {image: busybox, command: sleep 1d, init: true, environment: [WEAVE_CIDR=net:default]}
  db: {image: busybox, command: sleep 1d, init: true}
"""


def read_example() -> str:
    """The first YAML block of the page."""
    return PAGE.read_text().partition("\n```yaml\n")[2].partition("```\n")[0]


def test_the_compose_file_of_the_documentation(two_hosts: tuple[LabHost, LabHost]) -> None:
    one, two = two_hosts
    launch_joined(two_hosts)
    one.run("mkdir -p /tmp/site && cat >/tmp/site/docker-compose.yml", stdin=read_example())
    one.run("cd /tmp/site && docker-compose up -d")
    place = one.run("docker exec site_web_1 ip -o -4 address show ethwe0").split()[3].split("/")[0]
    one.run("docker run -d --init --name near --net=weave $(weave dns-args) busybox sleep 1d")
    two.run("docker run -d --init --name far --net=weave $(weave dns-args) busybox sleep 1d")
    finds(one, "near", place)
    finds(two, "far", place)
    until(lambda: resolves(one, "site_web_1", "far.weave.local"), 30, "the service asks weaveDNS")

    # With live-restore the engine may come and go; it makes another socket than the one that it had.
    try:
        one.run(LIVE, stdin=json.dumps({"live-restore": True}))
        until(lambda: "true" in one.run("docker info -f '{{.LiveRestoreEnabled}}'"), 30, "live-restore is on")
        before = one.run("docker inspect -f '{{.State.Pid}}' site_web_1 near weave weaveplugin")
        one.restart_engine()
        assert one.run("docker inspect -f '{{.State.Pid}}' site_web_1 near weave weaveplugin") == before
    finally:
        one.run(LIVE, stdin="{}")
    assert address(one, "site_web_1") == place and one.run("weave dns-lookup web") == place
    pings(two, "far", "web.weave.local")
    one.run("docker run -d --init --name late --net=weave busybox sleep 1d")
    pings(one, "late", place)
    found = address(one, "late")
    until(lambda: one.sh("weave dns-lookup late").stdout.strip() == found, 60, "the plugin hears of a start")
    one.run("docker rm -f late")
    until(lambda: not one.sh("weave dns-lookup late").stdout.strip(), 60, "the plugin hears of an end")
    until(lambda: found not in owned(one), 60, "its address is free")
    one.run("eval $(weave env) && docker run -d --init --name attached busybox sleep 1d")
    pings(one, "attached", place)
    project_has_both_networks(one, two)
    one.run("cd /tmp/site && docker-compose down")
    assert one.run("docker network ls -q --filter name=^weave$")


def project_has_both_networks(one: LabHost, two: LabHost) -> None:
    """Compose gives it one of its own; through the proxy, one line puts a service on ours as well."""
    one.run("mkdir -p /tmp/shop && cat >/tmp/shop/docker-compose.yml", stdin=SHOP)
    one.run('eval "$(weave env)" && cd /tmp/shop && docker-compose up -d')
    pings(two, "far", "shop_web_1.weave.local")
    pings(one, "shop_web_1", "db")
    assert "ethwe" not in one.run("docker exec shop_db_1 ip link")
    one.run("cd /tmp/shop && docker-compose down")


def finds(host: LabHost, name: str, place: str) -> None:
    """That container reaches the service by its name, and gets a page of it."""
    until(lambda: resolves(host, name, "web.weave.local") == place, 30, "weaveDNS knows the service")
    pings(host, name, "web.weave.local")
    page = host.run(f"docker exec {name} wget -q -O - http://web.weave.local:8000/hostname")
    assert page == "web.weave.local"
