"""The oldest release that may stay in a mesh with this version, and the newest that may not."""

import pytest

from tests.lab.datapath.traffic import check_traffic, find_endpoint
from tests.lab.helpers.checks import assert_refused, resolves, until
from tests.lab.helpers.operations import report, start, wait_for_connections, write_password
from tests.lab.helpers.other_builds import OTHER, install_release
from tests.lab.launch.containers import run
from tests.releases import NEWEST_REFUSED, OLDEST_ACCEPTED

pytestmark = pytest.mark.night


def test_traffic_and_names_pass_between_the_oldest_accepted_release_and_this_one(spare_pair):
    old, new = spare_pair
    install_release(old, OLDEST_ACCEPTED)
    run(old, f"{OTHER} launch {write_password(old, 'secret')}")
    run(new, f"weave launch {write_password(new, 'secret')} $HOST1")
    wait_for_connections(new, 1, timeout=60)
    assert report(old)["Version"] != report(new)["Version"]
    assert " encrypted " in new.run("weave status connections")

    db = start(old, "db", f"--net=weave -h db.weave.local $({OTHER} dns-args)")
    web = start(new, "web", "--net=weave -h web.weave.local $(weave dns-args)")
    until(lambda: resolves(new, "web", "db") == db, 60, "this version resolves the name on the old host")
    until(lambda: resolves(old, "db", "web") == web, 60, "the old release resolves the name on the new host")
    check_traffic(find_endpoint(old, "db"), find_endpoint(new, "web"), has_shortcut=False)


def test_a_relaunch_cuts_off_an_older_release_only_by_force(spare_pair):
    old, new = spare_pair
    for host in spare_pair:
        install_release(host, NEWEST_REFUSED)
    run(old, f"{OTHER} launch-router && {OTHER} prime")
    run(new, f"{OTHER} launch-router $HOST1 && {OTHER} expose")
    before = new.run("docker ps -q")
    assert_refused(new.sh("weave relaunch", timeout=120), "this would cut off host1")
    assert new.run("docker ps -q") == before

    run(new, "weave relaunch --force")
    until(lambda: "before 0.8.0" in new.run("weave status connections"), 60, "this host names the cause")
    assert "install this version on that host" in new.sh("weave doctor").stdout
    until(lambda: "needs weave 0.8.0" in old.sh(f"{OTHER} doctor").stdout, 60, "the old host names it too")
    run(old, "weave relaunch")
    wait_for_connections(new, 1, timeout=120)
