"""Doctor names the stopped containers that are left on a removed default network."""

import time

import pytest

from tests.lab.doctor.diagnosis import LIMIT_S, diagnose, find_fix
from tests.lab.helpers.checks import until
from tests.lab.helpers.operations import start
from weave_cli.plugin.docker_networks import _RECHECK_S


@pytest.mark.night
def test_the_fix_lets_the_container_start_again(host):
    host.run("weave launch --proxy=false", timeout=LIMIT_S)
    start(host, "db", "--net=weave")
    host.run("docker stop db")
    time.sleep(_RECHECK_S)  # the plugin's second check after its start would reconnect the container
    assert not has_note(host)

    # A relaunch that is interrupted after these two steps leaves the same state.
    host.run("docker network rm weave")
    host.run("docker network create -d weavemesh --ipam-driver weavemesh --subnet 10.32.0.0/12 weave")
    assert "not found" in host.sh("docker start db").stderr

    host.run(find_fix(host, "earlier network weave: db"), timeout=LIMIT_S)
    until(lambda: "connected container db" in host.run("docker logs weaveplugin 2>&1"), 60, "db is connected")
    assert not has_note(host)
    host.run("docker start db && docker exec db ip link show ethwe0")


def has_note(host):
    return any(row["code"] == "plugin.disconnected" for row in diagnose(host))
