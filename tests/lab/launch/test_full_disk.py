"""Commands report a full database disk, and router and plugin recover once space is freed."""

from __future__ import annotations

from typing import Final

import pytest

from tests.lab.discovery.discovery_client import wait_for_containers
from tests.lab.harness.hosts import LabHost
from tests.lab.helpers.checks import resolves, until, wait_for_ping
from tests.lab.helpers.operations import list_problems, report, start, wait_for_connections

_SMALL: Final = "docker volume create -o type=tmpfs -o device=tmpfs -o o=size=16m weavedb"


@pytest.mark.night
def test_running_containers_stay_connected_while_the_disk_is_full(two_hosts: tuple[LabHost, LabHost]) -> None:
    server, home = two_hosts
    home.run(_SMALL)
    server.run("weave launch --encrypt && weave network create shop", timeout=180)
    home.run(f"weave launch --join {server.run('weave invite -q')}", timeout=180)
    server.run("weave discovery enable --real-names shop")
    options = "--net=shop $(weave dns-args)"
    addresses = {"front": start(server, "front", options), "site": start(home, "site", options)}
    place = home.run("docker volume inspect -f '{{.Mountpoint}}' weavedb")
    home.sh(f"cat /dev/zero >{place}/filler")

    def check_running_containers() -> None:
        for host, near, far in ((server, "front", "site"), (home, "site", "front")):
            wait_for_connections(host, 1, timeout=60)
            wait_for_ping(host, near, addresses[far], timeout=60)
            until(lambda: resolves(host, near, far) == addresses[far], 60, f"{far} resolves")  # noqa: B023
        wait_for_containers(server, "shop", *addresses)
        assert report(home)["Storage"]["Error"]
        assert list_problems(server, "discovery") == []

    server.run("docker restart weave")
    check_running_containers()
    assert home.sh("docker run -d --name during --net=shop busybox sleep 1d").status != 0
    assert "Storage: disk tmpfs is full" in home.run("weave status")
    assert "free some space on tmpfs" in home.sh("weave doctor").stdout
    # The server's second restart leaves it nothing from home's first router.
    home.run("docker restart weave")
    server.run("docker restart weave")
    check_running_containers()

    home.run(f"rm {place}/filler")
    until(lambda: "Storage" not in report(home), 10, "the database can be written again")
    home.run("docker rm -f during")
    wait_for_ping(server, "front", start(home, "after", "--net=shop"))
