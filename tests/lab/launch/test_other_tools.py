"""Consoles and updaters recreate weave's containers like any other."""

import json

import pytest

from tests.lab.helpers.checks import until
from tests.lab.helpers.operations import address, list_problems, report, wait_for_connections, write_password
from tests.lab.helpers.stored_config import STATE
from tests.lab.launch.containers import DAEMONS, LIMIT_S, list_running, run
from tests.lab.programs.recreate import RECREATE

pytestmark = pytest.mark.night

_PASSWORD = "corr3ct-h0rse"


def test_recreated_daemons_keep_the_password_and_the_peers(two_hosts):
    one, two = two_hosts
    run(one, f"weave launch {write_password(one, _PASSWORD)}")
    run(two, f"weave launch-router {write_password(two, _PASSWORD)}")
    run(one, "weave connect $HOST2 && docker run -d --init --name web --net weave busybox sleep 1d")
    wait_for_connections(one, 1)

    run(one, " && ".join(f"{RECREATE} {name}" for name in DAEMONS))
    wait_for_connections(one, 1, timeout=60)
    router = report(one)["Router"]
    assert router["Encryption"] and router["Targets"] == [two.ip]
    run(one, f"{RECREATE} web")
    assert address(one, "web")
    shown = run(one, f"docker inspect {' '.join(DAEMONS)}; cat {STATE}/container.json")
    assert _PASSWORD not in shown and _PASSWORD.encode().hex() not in shown
    assert "Nothing to restart" in run(one, "weave relaunch")
    assert not list_problems(one, "daemons.", "plugin.")

    # Without the copy, the router stays down until the command that it names is run.
    run(two, f"rm {STATE}/container.json && {RECREATE} weave")
    until(lambda: "Run 'weave relaunch'" in run(two, "docker logs weave"), 60, "the router refuses")
    run(two, "weave relaunch")
    wait_for_connections(two, 1, timeout=60)
    assert report(two)["Router"]["Encryption"]


def test_the_recreated_container_of_a_stopped_host_launches(host):
    run(host, "weave launch-router --encrypt && weave stop")
    run(host, f"{RECREATE} weave")
    until(lambda: report(host)["Router"]["Encryption"], LIMIT_S, "the router runs")
    until(lambda: list_running(host) == {"weave"}, LIMIT_S, "the launch has ended")
    assert json.loads(host.run("docker inspect weave"))[0]["HostConfig"]["RestartPolicy"]["Name"] == "always"
