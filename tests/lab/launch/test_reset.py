"""`weave reset` removes everything also if the daemons are dead or Docker restarts."""

import pytest

from tests.lab.helpers.checks import assert_refused
from tests.lab.helpers.operations import at_once
from tests.lab.launch.after_reset import assert_nothing_left
from tests.lab.launch.containers import RUN, SLEEP, run

pytestmark = pytest.mark.night

_NETWORKS = ("weave", "other")


@pytest.fixture
def used_host(host):
    """A host with a container on the automatic network, and one on a network that Docker has created."""
    run(host, "weave launch")
    host.run("docker network create -d weavemesh --ipam-driver weavemesh --subnet 10.33.0.0/16 other")
    for network in _NETWORKS:
        host.run(f"{RUN} --net={network} --name on-{network} {SLEEP}")
    return host


def check_reset(host, output):
    assert all(f"Disconnected from network {name}: on-{name}" in output for name in _NETWORKS), output
    assert_nothing_left(host)


def test_reset_without_router_and_plugin(used_host):
    used_host.run("docker update --restart=no weave weaveplugin && docker kill weave weaveplugin")
    assert_refused(used_host.sh("weave reset"), "--force")
    check_reset(used_host, run(used_host, "weave reset --force"))


def test_reset_while_docker_restarts(used_host):
    _, output = at_once(used_host.restart_engine, lambda: run(used_host, "weave reset --force"))
    check_reset(used_host, output)
