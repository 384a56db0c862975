"""The section "Placement" of docs/guides/compose.md, with its commands and docs/examples/placement."""

from __future__ import annotations

import re
import shutil
from typing import Final

import pytest

from tests.lab.checks import ping, until
from tests.lab.compose import compose_plugin
from tests.lab.compose.shop import DOCS
from tests.lab.hosts import LabHost
from tests.lab.operations import address, launch_invited, list_problems, networks

_COMPOSE: Final = "cd /tmp/placement && docker compose"


def prepare(host: LabHost) -> None:
    host.run("weave dns-default enable")
    host.restart_engine()
    compose_plugin.install(host)
    shutil.copytree(DOCS / "examples/placement", host.outside("/tmp/placement"))


def list_services(host: LabHost) -> set[str]:
    return set(host.run("""docker ps --format '{{.Label "com.docker.compose.service"}}'""").split())


def wait_for_service(host: LabHost, client: str, service: str) -> None:
    fetch = f"docker exec placement-{client}-1 timeout 5 wget -qO- http://{service}/hostname"
    until(lambda: host.run(fetch), 30, f"{client} reaches {service}")


@pytest.mark.night
def test_profiles_keep_services_on_their_hosts(spare_pair: tuple[LabHost, LabHost]) -> None:
    hosts = one, two = spare_pair
    for host in hosts:
        prepare(host)
    launch_invited(hosts)
    section = (DOCS / "guides/compose.md").read_text().partition("\n## Placement\n")[2].partition("\n## ")[0]
    for number, command in re.findall(r"^host(\d)\$ (.*)$", section, re.MULTILINE):
        hosts[int(number) - 1].run(f"cd /tmp/placement && {command}")
    until(lambda: {"front", "back"} <= networks(two), 30, "both hosts have the networks")
    for host in hosts:
        host.run(f"{_COMPOSE} up -d")
    one.run(f"{_COMPOSE} stop web && {_COMPOSE} start web")
    two.run(f"{_COMPOSE} up -d api")
    assert [list_services(host) for host in hosts] == [{"web", "db"}, {"api", "worker"}]

    two.run("curl -fsS http://$HOST1:8080/hostname")
    wait_for_service(one, "web", "api")
    wait_for_service(two, "api", "db")
    wait_for_service(two, "worker", "db")
    assert not ping(one, "placement-web-1", address(one, "placement-db-1"))
    assert not ping(one, "placement-db-1", two.ip)
    assert not list_problems(two, "containers", "dns")

    one.run(f"{_COMPOSE} down db")
    two.run(f"sed -i s/api/api,db/ /tmp/placement/.env && {_COMPOSE} up -d")
    assert [list_services(host) for host in hosts] == [{"web"}, {"api", "worker", "db"}]
    wait_for_service(two, "api", "db")
