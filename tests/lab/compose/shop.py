"""The Compose project of the tutorial, on three hosts."""

from __future__ import annotations

import re
import shutil
import sys
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from tests.lab.compose import compose_plugin, shop_images
from tests.lab.harness.hosts import LabHost
from tests.lab.helpers.checks import until
from tests.lab.helpers.operations import address

DOCS: Final = Path(__file__).parents[3] / "docs"
#: Compose also needs the images of services that run on other hosts.
IMAGES: Final = ("busybox:1.37", "postgres:15", "redis:7")
Hosts = tuple[LabHost, LabHost, LabHost]


@dataclass(frozen=True, slots=True)
class Container:
    """A service's container. Its host name is the short form of its ID."""

    host: LabHost
    hostname: str
    ip: str


def show(measurement: str) -> None:
    sys.stdout.write(f"\n{measurement}")


def prepare_host(host: LabHost) -> None:
    """Give the host its images, Compose and the shop with a third replica, and make weaveDNS its default."""
    host.run("weave dns-default enable")
    host.restart_engine()
    shop_images.load(host, *IMAGES)
    host.run("docker tag busybox:1.37 traefik:3.7")
    compose_plugin.install(host)
    shutil.copytree(DOCS / "examples/shop", host.outside("/tmp/shop"))
    host.run("sed -i 's/host1, host2/&, host3/' /tmp/shop/compose.yaml")


def start_services(host: LabHost, override: str | None = None) -> None:
    if override:
        host.run(f"cd /tmp/shop && cp {override} compose.override.yaml")
    host.run("cd /tmp/shop && weave place --apply && docker compose up -d", timeout=180)


def find_container(host: LabHost, service: str) -> Container:
    """The service's only container on this host."""
    (hostname,) = host.run(f"docker ps -q --filter label=com.docker.compose.service={service}").split()
    return Container(host, hostname, address(host, hostname))


def request(host: LabHost) -> dict[str, str]:
    """Fetch a page through the published port, and return its fields. Fails on an HTTP error."""
    page = host.run("curl -sS --fail-with-body -m 30 http://127.0.0.1:8080/")
    match = re.fullmatch(r"replica=(?P<replica>\w+) db=(?P<db>[\d.]+) visits=(?P<visits>\d+)", page)
    assert match, page
    return match.groupdict()


def wait_for_spread(host: LabHost, replicas: list[Container]) -> None:
    """Wait until each of the replicas has served a request."""
    waiting = {replica.hostname for replica in replicas}

    def all_served() -> bool:
        for _ in replicas:
            waiting.discard(request(host)["replica"])
        return not waiting

    until(all_served, 120, "requests reach all replicas")
