"""`weave network create --ip-range`."""

import json
from ipaddress import ip_address, ip_interface, ip_network

import pytest

from tests.lab.checks import assert_refused, until, wait_for_ping
from tests.lab.networks.shared import problems, run_on
from tests.lab.operations import networks, report, wait_for_connections
from tests.lab.other_builds import OTHER, install_release

pytestmark = pytest.mark.timeout(900)

#: 0.6.0, the last release that ignores the option.
_RELEASE = "05063b79"


def inspect(host, name):
    return json.loads(host.run(f"docker inspect {name}"))[0]


def test_automatic_addresses_come_from_the_range_until_it_is_full(launched_pair):
    host1, host2 = launched_pair
    ranges = ["10.60.3.8/30", "fd60:3:0:0:1::/80"]
    create = "weave network create --subnet 10.60.3.0/24 --subnet fd60:3::/64"
    assert_refused(host1.sh(f"{create} --ip-range 10.60.4.0/25 shop"), "not within subnet 10.60.3.0/24", 1)
    host1.run(f"{create} --ip-range {ranges[0]} --ip-range {ranges[1]} shop")
    assert_refused(host2.sh("weave network create shop"), "already exists in the mesh", 1)
    assert json.loads(host2.run("weave network inspect shop"))[0]["ipRanges"] == ranges
    assert [pool["IPRange"] for pool in inspect(host2, "shop")["IPAM"]["Config"]] == ranges

    fixed = run_on(host2, "db", "shop", "--ip 10.60.3.190 --ip6 fd60:3::190")
    automatic = {run_on(host, f"web{number}", "shop") for number, host in enumerate((host1, host2, host2))}
    automatic.add(host1.run("weave expose --network shop").split()[0])
    assert automatic == {str(address) for address in ip_network(ranges[0])}
    address6 = inspect(host1, "web0")["NetworkSettings"]["Networks"]["shop"]["GlobalIPv6Address"]
    assert ip_address(address6) in ip_network(ranges[1])
    (exposure,) = report(host1)["Exposures"]
    assert ip_interface(exposure["Addresses"][1]).ip in ip_network(ranges[1])
    host1.run(f"ping -c1 -w10 {address6}")
    wait_for_ping(host1, "web0", fixed)

    assert_refused(host2.sh("docker run --rm --net=shop busybox true"), "the IP range is full", 125)
    until(lambda: not report(host2)["IPAM"]["PendingAllocates"], 10, "no container is waiting")
    host1.run("weave hide --network shop")
    host2.run("docker run --rm --net=shop busybox true")


@pytest.mark.night
def test_range_passes_through_an_earlier_release_which_follows_it_once_upgraded(three_hosts):
    host1, older, host3 = three_hosts
    install_release(older, _RELEASE)
    older.run(f"{OTHER} launch && {OTHER} prime", timeout=300)
    host1.run("weave launch --wait $HOST2", timeout=180)
    until(lambda: report(host1).get("OtherVersions"), 30, "host1 knows the other version")
    created = host1.sh("weave network create --subnet 10.60.3.0/24 --ip-range 10.60.3.32/27 shop")
    assert created.status == 0 and "ignore --ip-range, so containers on host2" in created.stderr, created
    ip_range = ip_network("10.60.3.32/27")
    assert ip_address(run_on(host1, "web", "shop")) in ip_range
    old = run_on(older, "old", "shop")
    wait_for_ping(host1, "web", old)

    host1.run("weave stop")
    host3.run("weave launch --wait $HOST2", timeout=180)
    until(lambda: "shop" in networks(host3), 30, "host3 has learned of the network")
    assert ip_address(run_on(host3, "db", "shop")) in ip_range

    older.run("weave relaunch", timeout=300)
    wait_for_connections(older, 1, timeout=60)
    assert ip_address(run_on(older, "new", "shop")) in ip_range
    wait_for_ping(older, "new", old)
    assert not problems(older)
    older.run("docker rm -f old new")
