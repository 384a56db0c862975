"""Follows docs/guides/https.md with home behind NAT, and then lets the server try to reach more."""

from __future__ import annotations

import json
import re
import shutil
from functools import partial
from typing import Final

import pytest

from tests.lab import conda_forge
from tests.lab.checks import until
from tests.lab.compose import compose_plugin, shop_images
from tests.lab.compose.shop import DOCS
from tests.lab.examples import intrusions
from tests.lab.examples.internet import Internet, internet_beside
from tests.lab.hosts import Lab, LabHost
from tests.lab.nat import translating
from tests.lab.needs import CACHE
from tests.lab.operations import networks
from tests.lab.peers.health import wait_until_ok
from tests.lab.queries import enter, find_pid

_GUIDE: Final = (DOCS / "guides/https.md").read_text()
_PROJECT: Final = "/var/lib/project"
_PASSWORD: Final = "correct horse"


@pytest.mark.timeout(1200)
def test_a_server_publishes_a_site_at_home_and_reaches_nothing_else(
    lab: Lab, spare_pair: tuple[LabHost, LabHost]
) -> None:
    server, home = spare_pair
    with translating(lab) as hide, internet_beside(server) as internet:
        hide(home, server)
        home.at_boot = lambda _: hide(home, server)
        sites = dict.fromkeys(("app.example.com", "admin.example.com"), server.ip)
        internet.serve_names(sites | intrusions.TRUE_ADDRESSES, server, home)
        prepare_server(server, internet)
        start_existing_project(home)
        database = find_pid(home, "photos-db-1")

        follow_guide(server, home)
        check_sites(internet)
        check_password_and_redirection(internet)
        assert find_pid(home, "photos-db-1") == database
        for host in (server, home):
            wait_until_ok(host, 2)

        check_sites_return(internet, server, home)
        check_server_reaches_nothing_else(internet, server, home)


def in_project(host: LabHost, command: str) -> str:
    """Run a command in the directory of the host's Compose project, and answer prompts for a password."""
    return host.run(f"cd {_PROJECT} && {command}", timeout=240, stdin=f"{_PASSWORD}\n" * 2)


def prepare_server(server: LabHost, internet: Internet) -> None:
    """Point Traefik at the ACME server. It is mounted into a small image, because importing it takes long."""
    compose_plugin.install(server)
    shutil.copytree(DOCS / "examples/https/server", server.outside(_PROJECT))
    shop_images.load(server, "busybox:1.37")  # it has the dynamic loader
    server.run("docker tag busybox:1.37 traefik:3.7")
    server.outside(f"{_PROJECT}/acme.pem").write_text(internet.start_authority())
    program = conda_forge.prepare("traefik=3", CACHE / "traefik-3/traefik")
    acme = "--certificatesresolvers.letsencrypt.acme"
    service = {
        "volumes": [f"{program}:/traefik:ro", "./acme.pem:/acme.pem:ro"],
        "entrypoint": [
            "/traefik",
            "--global.checknewversion=false",
            f"{acme}.caserver={internet.directory_url}",
            f"{acme}.cacertificates=/acme.pem",
            f"{acme}.keytype=EC256",  # each RSA key would take seconds
        ],
    }
    override = json.dumps({"services": {"traefik": service}})
    server.outside(f"{_PROJECT}/compose.override.yaml").write_text(override)


def start_existing_project(home: LabHost) -> None:
    compose_plugin.install(home)
    home.run(f"docker tag busybox busybox:1.37 && mkdir {_PROJECT}")
    shutil.copy(DOCS / "examples/https/home/compose.yaml", home.outside(_PROJECT))
    in_project(home, "docker compose up -d")


def follow_guide(server: LabHost, home: LabHost) -> None:
    shutil.copy(DOCS / "examples/https/home/compose.override.yaml", home.outside(_PROJECT))
    output = ""
    for prompt, command in re.findall(r"^(server|home)\$ (.+)$", _GUIDE, re.MULTILINE):
        token = "".join(re.findall(r"weave1_\w+", output))
        output = in_project(server if prompt == "server" else home, command.replace("weave1_...", token))
        if token:
            until(lambda: "edge" in networks(home), 60, "home has the network")


def check_sites(internet: Internet) -> None:
    visits = re.findall(r"^laptop\$ (.+)\n(.+)$", _GUIDE, re.MULTILINE)
    assert len(visits) == 2
    for command, page in visits:
        visit = partial(internet.visit, command, stdin=f"{_PASSWORD}\n")
        until(lambda visit=visit, page=page: visit() == page, 180, f"{command} prints {page}")


def check_password_and_redirection(internet: Internet) -> None:
    def describe(arguments: str) -> str:
        return internet.visit(f"curl -o /dev/null -w '%{{http_code}} %{{redirect_url}}' {arguments}")

    assert describe("https://admin.example.com") == "401"
    assert describe("-u alice:wrong https://admin.example.com") == "401"
    assert describe("http://admin.example.com") == "301 https://admin.example.com/"


def check_sites_return(internet: Internet, server: LabHost, home: LabHost) -> None:
    """Without the ACME server, only the stored certificates can be valid."""
    internet.stop_authority()
    in_project(server, "docker compose up -d --force-recreate")
    for host in (server, home):
        host.power_off()
        host.boot()
        check_sites(internet)
    compose_plugin.install(home)


def check_database_stays_private(home: LabHost) -> None:
    in_project(home, "docker compose down && docker compose up -d")
    assert home.run("docker network inspect -f '{{.Driver}}' photos_default") == "bridge"
    fetch = f"timeout 10 {enter(home, 'photos-app-1')} wget -qO- db:8000"
    until(lambda: home.run(fetch) == "db", 60, "the application reaches its database")


def check_server_reaches_nothing_else(internet: Internet, server: LabHost, home: LabHost) -> None:
    intrusions.prepare_home(server, home)
    intrusions.intrude(server, home)
    check_database_stays_private(home)
    check_sites(internet)
    assert intrusions.list_effects(server, home) == set()

    home.run("weave relaunch --unset only-networks", timeout=180)
    home.run("weave network wait office && docker run -dt --net=office busybox", timeout=120)

    def has_all_effects() -> bool:
        assert intrusions.list_effects(server, home) == intrusions.EFFECTS
        return True

    until(has_all_effects, 120, "without the option, each command has its effect")
    check_database_stays_private(home)
