"""Networks that are created or recreated while hosts are apart."""

from __future__ import annotations

import pytest

from tests.lab.checks import assert_refused, until, wait_for_ping
from tests.lab.networks.test_network_changes import problems, run_on
from tests.lab.operations import report
from tests.lab.queries import ask_router

pytestmark = pytest.mark.timeout(600)


def find_block(host, name):
    return next(row["allocatedFrom"] for row in ask_router(host, "/network") if row["name"] == name)


def create_in_addresses_of(owner, host, name):
    """Create a network whose addresses mostly belong to `owner`; returns the first three bytes."""
    for number in range(1, 40, 2):
        host.run(f"weave network create --subnet 10.60.{number}.0/24 {name}")
        if ask_router(owner, f"/network/{name}/hosts")[0]["freeAddresses"] > 128:
            return f"10.60.{number}"
        host.run(f"weave network rm {name}")
    raise AssertionError(f"no subnet was placed in the addresses of {owner.name}")


def test_a_recreated_network_does_not_repeat_the_addresses_of_an_absent_host(two_hosts):
    host1, host2 = two_hosts
    host1.run("weave launch $HOST2", timeout=120)
    host2.run("weave launch --wait $HOST1", timeout=120)
    host1.run("docker run --rm --net=weave busybox true")
    prefix = create_in_addresses_of(host2, host1, "shop")
    web = run_on(host2, "web", "shop")
    until(lambda: all(row["Free"] for row in report(host1)["IPAM"]["Reserves"]), 30, "host1 has a reserve")
    block = find_block(host1, "shop")

    host2.run("docker stop weave")
    host1.run(f"weave network rm shop && weave network create --subnet {prefix}.0/24 shop")
    assert find_block(host1, "shop") == block
    assert_refused(host1.sh(f"docker run --rm --net=shop --ip {web} busybox true"), "host2", 125)
    assert run_on(host1, "db", "shop") != web

    host2.run("docker start weave")
    wait_for_ping(host1, "db", web)
    assert not problems(host1)
