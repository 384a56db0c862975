"""Going back to an earlier release, as docs/reference/earlier-releases.md describes it."""

import pytest

from tests.lab.checks import wait_for_ping
from tests.lab.launch.containers import ON_SHOP, run
from tests.lab.operations import start, wait_for_connections
from tests.lab.other_builds import OTHER, install_release

pytestmark = pytest.mark.night


def test_discovery_survives_a_downgrade_but_changes_made_there_do_not(spare_host):
    host = spare_host
    install_release(host, "ec73f0df")
    run(host, "weave launch --proxy=false && weave network create shop && weave discovery enable shop")
    run(host, f"{OTHER} relaunch")
    assert "0.4.0" in host.run(f"{OTHER} status")
    assert "shop" in host.run(f"{OTHER} discovery ls")
    run(host, f"{OTHER} discovery disable shop && weave relaunch")
    assert "shop" in host.run("weave discovery ls")


def test_a_member_goes_back_with_running_containers_and_upgrades_again(spare_host, lab):
    home, server = spare_host, lab.host(2)
    install_release(home, "cd061dc1")
    run(server, "weave launch --encrypt --proxy=false && weave network create shop")
    run(home, f"weave launch --join {server.run('weave invite -q')}")
    addresses = [start(server, "db", ON_SHOP), start(home, "web", ON_SHOP)]
    for weave, name in ((OTHER, "downgraded"), ("weave", "upgraded")):
        run(home, f"{weave} relaunch")
        assert ("0.5.0" in home.run(f"{weave} status")) == (weave == OTHER)
        wait_for_connections(server, 1, timeout=60)
        assert " encrypted " in server.run("weave status connections")
        addresses.append(start(home, name, ON_SHOP))
        for container in ("web", name):
            wait_for_ping(home, container, "db", timeout=60)
    assert len(set(addresses)) == 4
