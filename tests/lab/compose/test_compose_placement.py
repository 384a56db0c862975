"""The section "Placement" of docs/guides/compose.md, with its commands and docs/examples/placement."""

from __future__ import annotations

import re
import shutil
from collections.abc import Iterator
from pathlib import Path
from typing import Final

import pytest

from tests.lab.checks import ping, until
from tests.lab.compose import compose_plugin
from tests.lab.hosts import LabHost
from tests.lab.matrix import on_engines
from tests.lab.operations import address, launch_joined, list_problems, networks

_DOCS: Final = Path(__file__).parents[3] / "docs"
_COMPOSE: Final = "cd /tmp/placement && docker compose"


@pytest.fixture
def hosts(two_hosts: tuple[LabHost, LabHost]) -> Iterator[tuple[LabHost, LabHost]]:
    """Prepared hosts, which are replaced afterwards because Docker's settings have changed."""
    for host in two_hosts:
        host.run("weave dns-default enable")
        host.restart_engine()
        compose_plugin.install(host)
        shutil.copytree(_DOCS / "examples/placement", host.outside("/tmp/placement"))
    launch_joined(two_hosts)
    yield two_hosts
    for host in two_hosts:
        host.replace()


def list_services(host: LabHost) -> set[str]:
    return set(host.run("""docker ps --format '{{.Label "com.docker.compose.service"}}'""").split())


def wait_for_service(host: LabHost, client: str, service: str) -> None:
    fetch = f"docker exec placement-{client}-1 timeout 5 wget -qO- http://{service}/hostname"
    until(lambda: host.run(fetch), 30, f"{client} reaches {service}")


@pytest.mark.night
@on_engines("28.5", "26.1")
def test_profiles_keep_services_on_their_hosts(hosts: tuple[LabHost, LabHost]) -> None:
    one, two = hosts
    section = (_DOCS / "guides/compose.md").read_text().partition("\n## Placement\n")[2].partition("\n## ")[0]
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
