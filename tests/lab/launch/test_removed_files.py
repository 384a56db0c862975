"""Sockets that are deleted from /run are recreated, for commands and for Docker."""

from __future__ import annotations

import pytest

from tests.lab.checks import until
from tests.lab.hosts import LabHost
from tests.lab.operations import address, start


@pytest.mark.parametrize("removed", ["/run/weave/* /run/docker/plugins/*", "/run/weave /run/docker/plugins"])
def test_deleted_sockets_are_recreated(launched_host: LabHost, removed: str) -> None:
    """Router and plugin have the directories mounted, so Docker has to mount the new ones."""
    host = launched_host
    start(host, "attached", "")
    sockets = "ls /run/weave/{router,weave,proxy-addresses}.sock /run/docker/plugins/{weave,weavemesh}.sock"
    host.run(sockets)
    host.run(f"rm -rf {removed}")
    until(lambda: host.run(sockets), 40, "all sockets exist again")
    until(lambda: host.run("weave attach attached"), 20, "the router accepts changes")
    assert address(host, "attached")
    assert start(host, "plugged")
    host.run("weave expose && weave status && weave hide")
    assert host.run("docker -H unix:///run/weave/weave.sock ps -q")
