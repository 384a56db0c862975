"""A Compose file on the network of docs/guides/networks.md, also on an engine with live-restore."""

from __future__ import annotations

import json
from pathlib import Path

from tests.lab.checks import resolves, until, wait_for_ping
from tests.lab.hosts import LabHost
from tests.lab.leftovers import owned
from tests.lab.operations import address

PAGE = Path(__file__).parents[3] / "docs/guides/networks.md"
LIVE = "mkdir -p /etc/docker && cat >/etc/docker/daemon.json && kill -HUP $(cat /run/docker.pid)"

SITE = """
version: "3.5"
services:
  web:
    image: busybox
    command: httpd -f -p 8000 -h /etc
    hostname: web.weave.local
    dns: 172.17.0.1
    dns_search: weave.local.
"""
SHOP = """
version: "3.7"
services:
  web: {image: busybox, command: sleep 1d, init: true, environment: [WEAVE_CIDR=net:default]}
  db: {image: busybox, command: sleep 1d, init: true}
"""


def read_example() -> str:
    """The first YAML block of the page."""
    return PAGE.read_text().partition("\n```yaml\n")[2].partition("```\n")[0]


def test_the_compose_file_of_the_documentation(launched_pair: tuple[LabHost, LabHost]) -> None:
    host1, host2 = launched_pair
    host1.run("mkdir -p /tmp/site && cat >/tmp/site/docker-compose.yml", stdin=SITE + read_example())
    host1.run("cd /tmp/site && docker-compose up -d")
    web_ip = host1.run("docker exec site_web_1 ip -o -4 address show ethwe0").split()[3].split("/")[0]
    host1.run("docker run -d --init --name near --net=weave $(weave dns-args) busybox sleep 1d")
    host2.run("docker run -d --init --name far --net=weave $(weave dns-args) busybox sleep 1d")
    check_service_reachable(host1, "near", web_ip)
    check_service_reachable(host2, "far", web_ip)
    until(
        lambda: resolves(host1, "site_web_1", "far.weave.local"), 30, "the service resolves through weaveDNS"
    )

    # With live-restore, containers survive an engine restart, which recreates Docker's socket.
    try:
        host1.run(LIVE, stdin=json.dumps({"live-restore": True}))
        until(
            lambda: "true" in host1.run("docker info -f '{{.LiveRestoreEnabled}}'"), 30, "live-restore is on"
        )
        before = host1.run("docker inspect -f '{{.State.Pid}}' site_web_1 near weave weaveplugin")
        host1.restart_engine()
        assert host1.run("docker inspect -f '{{.State.Pid}}' site_web_1 near weave weaveplugin") == before
    finally:
        host1.run(LIVE, stdin="{}")
    until(
        lambda: address(host1, "site_web_1") == web_ip and host1.run("weave dns-lookup web") == web_ip,
        30,
        "address and name are unchanged",
    )
    wait_for_ping(host2, "far", "web.weave.local")
    host1.run("docker run -d --init --name late --net=weave busybox sleep 1d")
    wait_for_ping(host1, "late", web_ip)
    late_ip = address(host1, "late")
    until(
        lambda: host1.sh("weave dns-lookup late").stdout.strip() == late_ip,
        60,
        "the plugin handles the start",
    )
    host1.run("docker rm -f late")
    until(lambda: not host1.sh("weave dns-lookup late").stdout.strip(), 60, "the plugin handles the removal")
    until(lambda: late_ip not in owned(host1), 60, "its address is free")
    host1.run("eval $(weave env) && docker run -d --init --name attached busybox sleep 1d")
    wait_for_ping(host1, "attached", web_ip)
    check_project_on_both_networks(host1, host2)
    host1.run("cd /tmp/site && docker-compose down")
    assert host1.run("docker network ls -q --filter name=^weave$")


def check_project_on_both_networks(host1: LabHost, host2: LabHost) -> None:
    """Compose creates a project network; through the proxy, WEAVE_CIDR also attaches a service to weave."""
    host1.run("mkdir -p /tmp/shop && cat >/tmp/shop/docker-compose.yml", stdin=SHOP)
    host1.run('eval "$(weave env)" && cd /tmp/shop && docker-compose up -d')
    wait_for_ping(host2, "far", "shop_web_1.weave.local")
    wait_for_ping(host1, "shop_web_1", "db")
    assert "ethwe" not in host1.run("docker exec shop_db_1 ip link")
    host1.run("cd /tmp/shop && docker-compose down")


def check_service_reachable(host: LabHost, name: str, web_ip: str) -> None:
    """The container reaches the service by name and fetches a page from it."""
    until(lambda: resolves(host, name, "web.weave.local") == web_ip, 30, "weaveDNS knows the service")
    wait_for_ping(host, name, "web.weave.local")
    page = host.run(f"docker exec {name} wget -q -O - http://web.weave.local:8000/hostname")
    assert page == "web.weave.local"
