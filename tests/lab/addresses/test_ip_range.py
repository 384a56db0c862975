"""`weave network create --ip-range`."""

import json
from ipaddress import ip_address, ip_interface, ip_network

import pytest

from tests.lab.helpers.checks import assert_refused, until, wait_for_ping
from tests.lab.helpers.operations import report
from tests.lab.networks.shared import run_on


def inspect(host, name):
    return json.loads(host.run(f"docker inspect {name}"))[0]


@pytest.mark.night
def test_automatic_addresses_come_from_the_range_until_it_is_full(launched_pair):
    host1, host2 = launched_pair
    ranges = ["10.60.3.8/30", "fd60:3:0:0:1::/80"]
    create = "weave network create --subnet 10.60.3.0/24 --subnet fd60:3::/64"
    host1.run(f"{create} --ip-range {ranges[0]} --ip-range {ranges[1]} shop")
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
