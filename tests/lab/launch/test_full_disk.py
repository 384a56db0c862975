"""Commands report a full database disk, and router and plugin recover once space is freed."""

from __future__ import annotations

from typing import Final

from tests.lab.checks import until
from tests.lab.hosts import LabHost
from tests.lab.operations import start

_SMALL: Final = "docker volume create -o type=tmpfs -o device=tmpfs -o o=size=16m weavedb"


def test_full_disk_is_reported_until_space_is_freed(host: LabHost) -> None:
    host.run(_SMALL)
    host.run("weave launch", timeout=120)
    start(host, "before")
    assert "Storage" not in host.run("weave status")
    place = host.run("docker volume inspect -f '{{.Mountpoint}}' weavedb")
    host.sh(f"cat /dev/zero >{place}/filler")
    assert host.sh("docker run -d --name during --net=weave busybox sleep 1d").status != 0
    assert "Storage: disk tmpfs is full" in host.run("weave status")
    seen = host.sh("weave doctor").stdout
    assert "disk tmpfs is full" in seen and "free some space on tmpfs" in seen, seen
    host.run("docker restart weave")
    until(lambda: "Storage" in host.run("weave status"), 20, "the router starts despite the full disk")
    host.run(f"rm {place}/filler")
    until(lambda: "Storage" not in host.run("weave status"), 10, "the database can be written again")
    host.run("docker rm -f during")
    assert start(host, "after")
