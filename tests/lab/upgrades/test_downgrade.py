"""Going back to an earlier release, as docs/reference/earlier-releases.md describes it."""

from __future__ import annotations

import pytest

from tests.lab.checks import wait_for_ping
from tests.lab.hosts import LabHost
from tests.lab.operations import start, wait_for_connections
from tests.lab.other_builds import OTHER, install_release


@pytest.mark.night
@pytest.mark.timeout(900)  # it builds images
def test_discovery_survives_a_downgrade_but_changes_made_there_do_not(host: LabHost) -> None:
    try:
        install_release(host, "ec73f0df")
        host.run("weave launch && weave network create shop && weave discovery enable shop", timeout=300)
        host.run(f"{OTHER} relaunch", timeout=300)
        assert "0.4.0" in host.run(f"{OTHER} status")
        assert "shop" in host.run(f"{OTHER} discovery ls")
        host.run(f"{OTHER} discovery disable shop")
        host.run("weave relaunch", timeout=300)
        assert "shop" in host.run("weave discovery ls")
    finally:
        host.replace()  # it has other images now


@pytest.mark.night
@pytest.mark.timeout(900)  # it builds images
@pytest.mark.parametrize(("commit", "version"), [("05063b79", "0.6.0"), ("cd061dc1", "0.5.0")])
def test_a_member_goes_back_with_running_containers_and_upgrades_again(two_hosts, commit, version):
    host1, host2 = two_hosts
    on_shop = "--net=shop $(weave dns-args)"
    try:
        install_release(host2, commit)
        host1.run("weave launch --encrypt", timeout=300)
        host2.run(f"weave launch --join {host1.run('weave invite -q')}", timeout=300)
        host1.run("weave network create shop")
        addresses = [start(host1, "db", on_shop), start(host2, "web", on_shop)]
        for weave, name in ((OTHER, "downgraded"), ("weave", "upgraded")):
            host2.run(f"{weave} relaunch", timeout=300)
            assert (version in host2.run(f"{weave} status")) == (weave == OTHER)
            wait_for_connections(host1, 1, timeout=60)
            assert " encrypted " in host1.run("weave status connections")
            addresses.append(start(host2, name, on_shop))
            for container in ("web", name):
                wait_for_ping(host2, container, "db", timeout=60)
        assert len(set(addresses)) == 4
    finally:
        host2.replace()  # it has other images now
