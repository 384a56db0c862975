"""The system is installed again, and Docker's data is kept."""

import json

import pytest

from tests.lab.doctor.diagnosis import LIMIT_S, diagnose
from tests.lab.helpers.checks import until, wait_for_ping
from tests.lab.helpers.operations import report, start, wait_for_connections
from tests.lab.helpers.stored_config import CONFIG

pytestmark = pytest.mark.night


def list_differences(host):
    return [row for row in diagnose(host) if row["code"].startswith("daemons.")]


def read_choices(host):
    """A rebuilt file leaves out default values, so compare only what the operator and the inviter chose."""
    config = json.loads(host.run(f"cat {CONFIG}/config.json"))
    return config["password"], config["member"], config["peers"], config["daemons"]["router"]["--conn-limit"]


def repair(host, *phrases):
    until(lambda: host.sh("weave status").status == 0, LIMIT_S, "the router runs")
    rows = list_differences(host)
    assert all(any(phrase in row["seen"] for row in rows) for phrase in phrases), rows
    output = host.run("weave relaunch 2>&1", timeout=LIMIT_S)
    assert not list_differences(host)
    assert "Nothing to restart" in host.run("weave relaunch 2>&1", timeout=LIMIT_S)
    return [line for line in output.splitlines() if line.startswith("Replaced")]


def test_a_relaunch_repairs_the_host_and_keeps_its_mesh(spare_pair):
    one, two = spare_pair
    two.run("weave launch --encrypt", timeout=LIMIT_S)
    one.run(f"weave launch --conn-limit 50 --join {two.run('weave invite -q')}", timeout=LIMIT_S)
    far = start(two, "far")
    start(one, "near", "--net=weave --restart=always")
    name = report(one)["Router"]["Name"]
    stored = read_choices(one)

    def check_mesh():
        wait_for_connections(one, 1, timeout=LIMIT_S)
        wait_for_ping(one, "near", far)
        assert report(one)["Router"]["Name"] == name
        assert read_choices(one) == stored

    one.stop_engine()
    one.run(
        f"rm -r /etc/docker/plugins /etc/tmpfiles.d/weave.conf {CONFIG}"
        " && tr -d - </proc/sys/kernel/random/uuid >/etc/machine-id"
    )
    one.power_off()
    one.boot()
    one.run("hostname renamed")
    restarts = repair(one, "/etc/docker/plugins/weavemesh.json", "config.json", "is now named renamed")
    assert restarts == ["Replaced container weave."]
    check_mesh()
