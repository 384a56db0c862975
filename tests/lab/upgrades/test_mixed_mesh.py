"""A host that was never upgraded stays in a mesh with hosts of this version."""

import pytest

from tests.lab.checks import resolves, until
from tests.lab.datapath.traffic import check_traffic, find_endpoint
from tests.lab.launch.containers import run
from tests.lab.operations import report, start, wait_for_connections, write_password
from tests.lab.other_builds import OTHER, install_release
from tests.releases import RELEASES


@pytest.mark.night
def test_traffic_and_names_pass_between_the_oldest_release_and_this_one(spare_pair):
    old, new = spare_pair
    install_release(old, RELEASES[0])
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
