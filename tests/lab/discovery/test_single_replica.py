"""One Compose replica behind one Traefik, through a pause, an update, an outage, a relaunch and reboots."""

import json
import shlex

import pytest

from tests.lab.compose import compose_plugin
from tests.lab.discovery.discovery_client import directory, discovering, list_codes, list_containers
from tests.lab.discovery.load import REQUEST, repeating
from tests.lab.discovery.traefik import RETRY, start_traefik
from tests.lab.helpers.checks import until
from tests.lab.helpers.operations import report

#: Only the first check ends, so Docker never calls the site healthy again after a pause.
_ONE_CHECK = {"test": "mkdir /checked || sleep 1d", "interval": "1s", "timeout": "1h"}
_LABELS = [
    "traefik.enable=true",
    "traefik.http.routers.site.rule=PathPrefix(`/`)",
    "traefik.http.routers.site.middlewares=retry",
    f"traefik.{RETRY}",
]


def deploy(host, version, **settings):
    """Create the site, or replace its only replica."""
    site = {
        "image": "busybox",
        "init": True,
        "restart": "always",
        "command": ["sh", "-c", f"mkdir -p /www; echo {version} >/www/index.html; exec httpd -f -h /www"],
        "expose": [80],
        "labels": _LABELS,
        **settings,
    }
    project = {"services": {"site": site}, "networks": {"default": {"external": True, "name": "shop"}}}
    host.run("docker compose -p blog -f - up -d", stdin=json.dumps(project), timeout=120)


def wait_for_site(server, version):
    until(lambda: server.run(REQUEST) == version, 120, f"Traefik serves {version}")


@pytest.mark.parametrize("has_all_steps", [False, pytest.param(True, marks=pytest.mark.night)])
def test_site_follows_its_only_replica(lab, joined_pair, has_all_steps):
    server, home = joined_pair
    compose_plugin.install(home)
    with discovering(server, "shop", "--real-names"):
        start_traefik(server, "traefik", directory("shop"), "--net=shop -p 8080:80")
        deploy(home, "first", healthcheck=_ONE_CHECK)
        wait_for_site(server, "first")
        if has_all_steps:
            check_route_stays_during_a_pause(server, home)
        deploy(home, "second")
        wait_for_site(server, "second")

        if has_all_steps:
            check_doctor_reports_a_router_with_two_services(server)
        check_route_stays_while_the_link_is_down(lab, server, home)
        check_route_stays_during_a_relaunch(server)

        for host in (home, server) if has_all_steps else (server,):
            host.stop_engine()
            host.power_off()
            host.boot()
            wait_for_site(server, "second")
        assert not list_codes(server)
    server.run("docker rm -f traefik && docker rmi busybox:1.37")


def check_route_stays_during_a_pause(server, home):
    # A pause can fail while Docker starts a check.
    until(lambda: "sleep 1d" in home.run("docker top blog-site-1"), 60, "the second check has started")
    home.run("docker pause blog-site-1")
    until(lambda: list_containers(server, "shop")["blog-site-1"]["Status"] == "Up", 60, "the pause is known")
    assert "timed out" in server.sh(f"{REQUEST} -S -m 3").stderr, "the request waits"
    home.run("docker unpause blog-site-1")
    wait_for_site(server, "first")
    assert home.run("docker inspect -f {{.State.Health.Status}} blog-site-1") == "unhealthy"


def check_doctor_reports_a_router_with_two_services(server):
    """The labels equal those of the site, but Traefik names the service after this container."""
    labels = " ".join(f"-l {shlex.quote(label)}" for label in _LABELS)
    server.run(f"docker run -d --name twin --net=shop --expose 80 {labels} busybox sleep 1d")
    until(lambda: "404 page" in server.sh(f"{REQUEST} -m 2").stdout, 60, "Traefik drops the router")
    assert list_codes(server) == {"discovery.conflict"}
    server.run("docker rm -f twin")
    wait_for_site(server, "second")


def check_route_stays_while_the_link_is_down(lab, server, home):
    lab.cut(home)
    until(lambda: report(server)["Router"]["SilentPeers"], 30, "home is silent")
    assert "blog-site-1" in list_containers(server, "shop")
    lab.heal(home)
    wait_for_site(server, "second")


def check_route_stays_during_a_relaunch(server):
    """Requests may fail while the router forwards nothing, but Traefik must not forget the site."""
    with repeating(server, f"sleep 0.5; {REQUEST}") as samples:
        server.run("weave relaunch --recreate router --recreate plugin", timeout=180)
        wait_for_site(server, "second")
    assert samples and not [sample for sample in samples if "404 page" in sample.output]
