"""Follows docs/guides/https.md with home behind NAT, and then lets the server try to reach more."""

from __future__ import annotations

import re
import shutil
import socket
import time
from concurrent.futures import ThreadPoolExecutor
from typing import Final

import pytest

from tests.lab.compose import compose_plugin
from tests.lab.compose.shop import DOCS
from tests.lab.doctor.diagnosis import find_fix
from tests.lab.examples import https_labels, https_variants, intrusions
from tests.lab.examples.https_project import (
    GUIDE,
    PASSWORD,
    PROJECT,
    check_sites,
    follow_guide,
    in_project,
    prepare_server,
    replace_in_file,
    start_existing_project,
)
from tests.lab.examples.internet import Internet, internet_beside
from tests.lab.harness.hosts import Lab, LabHost
from tests.lab.helpers.checks import until
from tests.lab.helpers.isolation_probes import Namespace
from tests.lab.helpers.nat import translating
from tests.lab.helpers.operations import list_problems, report
from tests.lab.helpers.queries import enter, find_pid
from tests.lab.peers.health import wait_until_ok

_BLOG: Final = "/var/lib/blog"
#: Longer than Traefik's default `readTimeout` of 60 s.
_UPLOAD_S: Final = 65


@pytest.mark.timeout(1200)
@pytest.mark.parametrize("is_complete", [False, pytest.param(True, marks=pytest.mark.night)])
def test_a_server_publishes_a_site_at_home_and_reaches_nothing_else(
    lab: Lab, spare_pair: tuple[LabHost, LabHost], is_complete: bool
) -> None:
    """CI leaves out the steps that have cheaper tests, such as those of `--only-networks`."""
    server, home = spare_pair
    with translating(lab) as hide, internet_beside(server) as internet:
        hide(home, server)
        home.at_boot = lambda _: hide(home, server)
        names = ("app", "admin", "blog-app", "blog-admin", *https_labels.SITES)
        sites = {f"{name}.example.com": server.ip for name in names}
        internet.serve_names(sites | intrusions.TRUE_ADDRESSES, server, home)
        prepare_server(server, internet)
        start_existing_project(home)
        database = find_pid(home, "photos-db-1")

        follow_guide(server, home)
        assert report(home)["OnlyNetworks"] == ["edge"]
        check_sites(internet)
        https_variants.add_game_ports(server)
        check_sites(internet)
        https_variants.check_ipv6_visitor(internet, server, home)
        check_sites(internet)
        with ThreadPoolExecutor() as pool:
            upload = pool.submit(upload_slowly, internet, home)
            check_password_and_redirection(internet)
            check_broadcasts_stay_in_project(home)
            check_other_project_is_blocked(home)
            if is_complete:
                check_second_project(internet, home)
            https_labels.check_real_project(internet, server, home)
            assert internet.count_accounts() == 1, "the restarted Traefik has kept its account"
            https_variants.check_tcp_and_udp(internet, server, home)
            https_variants.check_nginx_and_full_name(internet, server, home)
            for host in (server, home):
                wait_until_ok(host, 2)
            assert upload.result() == f"received {_UPLOAD_S}"
        assert find_pid(home, "photos-db-1") == database

        with internet.block_authority():
            check_sites_return(internet, server, home)
        check_renewal_without_weave(internet, server)
        if is_complete:
            check_server_reaches_nothing_else(internet, server, home)
        else:
            home.run("weave relaunch --unset only-networks", timeout=180)  # so that home follows the new edge
        check_new_edge(internet, server, home)


def check_password_and_redirection(internet: Internet) -> None:
    def describe(arguments: str) -> str:
        return internet.visit(f"curl -o /dev/null -w '%{{http_code}} %{{redirect_url}}' {arguments}")

    assert describe("https://admin.example.com") == "401"
    assert describe("-u alice:wrong https://admin.example.com") == "401"
    assert describe("http://admin.example.com") == "301 https://admin.example.com/"


def check_other_project_is_blocked(home: LabHost) -> None:
    other_project = home.sh("docker run --rm --init --net edge busybox wget -qO- photos-admin-1:8000")
    assert "No route to host" in other_project.stderr


def upload_slowly(internet: Internet, home: LabHost) -> str:
    script = "#!/bin/sh\nsize=$(head -c $CONTENT_LENGTH | wc -c); printf '\\r\\nreceived %s' $size\n"
    install = "mkdir /tmp/cgi-bin && cat >/tmp/cgi-bin/upload && chmod +x /tmp/cgi-bin/upload"
    home.run(f"docker exec -i photos-app-1 sh -c '{install}'", stdin=script)
    return internet.upload_slowly("https://app.example.com/cgi-bin/upload", _UPLOAD_S)


def check_broadcasts_stay_in_project(home: LabHost) -> None:
    with (
        Namespace.of(home, "photos-app-1").socket(socket.AF_INET, socket.SOCK_DGRAM) as sender,
        Namespace.of(home, "photos-db-1").socket(socket.AF_INET, socket.SOCK_DGRAM) as listener,
    ):
        listener.bind(("", 0))
        listener.settimeout(10)
        sender.setsockopt(socket.SOL_SOCKET, socket.SO_BROADCAST, 1)
        for group in ("255.255.255.255", "224.0.0.1"):
            sender.sendto(group.encode(), (group, listener.getsockname()[1]))
            assert listener.recv(64) == group.encode()


def check_second_project(internet: Internet, home: LabHost) -> None:
    """A copy of the project has another login, but the same names for its routers and its middleware."""
    shutil.copytree(DOCS / "examples/https/home", home.outside(_BLOG))
    replace_in_file(home, f"{_BLOG}/compose.yaml", "name: photos", "name: blog")
    replace_in_file(home, f"{_BLOG}/compose.override.yaml", "Host(`", "Host(`blog-")
    in_project(
        home, """echo "EDGE_LOGIN='bob:$(openssl passwd -apr1)'" >.env && docker compose up -d""", _BLOG
    )

    def visit(user: str, site: str) -> str:
        return internet.visit(f"curl -u {user} https://{site}.example.com", stdin=f"{PASSWORD}\n")

    until(lambda: visit("bob", "blog-admin") == "admin", 180, "the second project has a certificate")
    assert visit("alice", "blog-admin") == visit("bob", "admin") == "401 Unauthorized"
    check_sites(internet)
    in_project(home, "docker compose down", _BLOG)


def check_renewal_without_weave(internet: Internet, server: LabHost) -> None:
    server.run("weave stop", timeout=120)
    internet.disconnect_clients()
    stopped = time.time()
    until(lambda: internet.read_issue_time("app.example.com") > stopped, 180, "the certificate is renewed")
    server.run("weave launch --resume", timeout=180)


def check_sites_return(internet: Internet, server: LabHost, home: LabHost) -> None:
    """Without the ACME server, only the stored certificates can be valid."""
    in_project(server, "docker compose up -d --force-recreate")
    for host in (server, home):
        host.power_off()
        host.boot()
        check_sites(internet)
        compose_plugin.install(host)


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
    home.run("docker run -dt --net=office busybox", timeout=120)

    def has_all_effects() -> bool:
        assert intrusions.list_effects(server, home) == intrusions.EFFECTS
        return True

    until(has_all_effects, 120, "without the option, each command has its effect")
    check_database_stays_private(home)
    home.run("docker rm -f client")
    server.run("docker rm -f intruder")


def check_new_edge(internet: Internet, server: LabHost, home: LabHost) -> None:
    """The sites work after edge was created again with isolation, also with Debian 13's Compose."""
    for host in (home, server):
        in_project(host, "docker compose down")
    (create,) = re.findall(r"^server\$ (weave network create .+)$", GUIDE, re.MULTILINE)
    without_isolation = create.replace(" --isolate-containers", "")
    server.run(f"weave network rm edge && {without_isolation} && weave discovery enable edge", timeout=120)
    created = server.sh(f"weave network rm edge && {create}", timeout=120)
    warning = "WARNING: network edge was created again"
    assert warning in created.stderr
    assert warning in server.sh("weave discovery ls").stderr
    home.run("weave network wait edge", timeout=120)
    server.run(find_fix(server, "network edge was created again"))
    assert warning not in server.sh("weave discovery ls").stderr
    compose_plugin.install(server, compose_plugin.DEBIAN_13)
    (line,) = re.findall(r"`(mac_address: .+?)`", GUIDE)
    replace_in_file(server, f"{PROJECT}/compose.yaml", 'driver_opts: {works.weave.hub: "true"}', line)
    for host in (server, home):
        in_project(host, "docker compose up -d")
    check_sites(internet)
    assert list_problems(server, "discovery") == []
    check_other_project_is_blocked(home)
