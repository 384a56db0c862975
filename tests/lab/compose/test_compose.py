"""Compose on the network `weave`, as in docs/guides/networks.md, and through the proxy."""

import json

import pytest

from tests.lab.compose import compose_plugin
from tests.lab.compose.shop import DOCS
from tests.lab.helpers.checks import until, wait_for_ping
from tests.lab.helpers.leftovers import owned
from tests.lab.helpers.operations import address, launch_joined, names, start

_CONFIGURE = "mkdir -p /etc/docker && cat >/etc/docker/daemon.json && kill -HUP $(cat /run/docker.pid)"
_READ_PIDS = "docker inspect -f '{{.State.Pid}}' site-web-1 weave weaveplugin"
_SITE = """
services:
  web:
    image: busybox
    init: true
    command: httpd -f -p 8000 -h /etc
    hostname: web.weave.local
    dns: 172.17.0.1
    dns_search: weave.local.
"""
_PROXIED = """
services:
  web: {image: busybox, command: sleep 1d, init: true, environment: [WEAVE_CIDR=net:default]}
  db: {image: busybox, command: sleep 1d, init: true}
"""


def test_the_compose_file_of_the_documentation(launched_pair):
    check_site(*launched_pair)
    check_project_on_both_networks(*launched_pair)
    check_network_outlasts_site(launched_pair[0])


@pytest.mark.night
def test_projects_work_after_a_live_restore(spare_pair):
    # After a start with live-restore, Docker 28.5 rejects host-gateway, so no other test may get these hosts.
    launch_joined(spare_pair)
    check_site(*spare_pair)
    check_live_restore(*spare_pair)
    check_project_on_both_networks(*spare_pair)
    check_network_outlasts_site(spare_pair[0])


def check_site(host1, host2):
    compose_plugin.install(host1)
    example = (DOCS / "guides/networks.md").read_text().partition("\n```yaml\n")[2].partition("```\n")[0]
    host1.run("docker compose -p site -f - up -d", stdin=_SITE + example)
    start(host2, "far", "--net=weave $(weave dns-args)")
    wait_for_ping(host2, "far", "web.weave.local")
    assert host2.run("docker exec far wget -qO- http://web.weave.local:8000/hostname") == "web.weave.local"
    wait_for_ping(host1, "site-web-1", "far.weave.local")


def check_network_outlasts_site(host):
    host.run("docker compose -p site down")
    assert host.run("docker network ls -q --filter name=^weave$")


def check_live_restore(host1, host2):
    """The daemons outlive an engine restart, which recreates Docker's socket, and follow its events again."""
    before = host1.run(_READ_PIDS), address(host1, "site-web-1")
    host1.run(_CONFIGURE, stdin=json.dumps({"live-restore": True}))
    until(lambda: "true" in host1.run("docker info -f '{{.LiveRestoreEnabled}}'"), 30, "it is on")
    host1.restart_engine()
    assert (host1.run(_READ_PIDS), address(host1, "site-web-1")) == before
    wait_for_ping(host2, "far", "web.weave.local")

    late = start(host1, "late")
    wait_for_ping(host2, "far", "late", timeout=60)
    host1.run("docker rm -f late")
    until(lambda: late not in [entry["Address"] for entry in names(host1)], 60, "its name is gone")
    until(lambda: f"{late}/" not in str(owned(host1)), 60, "its address is free")


def check_project_on_both_networks(host1, host2):
    """Compose creates a project network; through the proxy, WEAVE_CIDR also attaches a service to weave."""
    host1.run('eval "$(weave env)" && docker compose -p shop -f - up -d', stdin=_PROXIED)
    wait_for_ping(host2, "far", "shop-web-1.weave.local")
    wait_for_ping(host1, "shop-web-1", "db")
    assert not address(host1, "shop-db-1")
    host1.run("docker compose -p shop down")
