"""Weave's IPAM driver on a network of another driver."""

import pytest

from tests.lab.checks import assert_refused
from tests.lab.operations import at_once

pytestmark = pytest.mark.timeout(600)


def test_a_fixed_address_on_a_bridge_goes_to_one_container(launched_host):
    host = launched_host
    subnets = "--subnet 10.41.7.0/24 --gateway 10.41.7.1 --ipv6 --subnet fd00:41::/64 --gateway fd00:41::1"
    host.run(f"docker network create -d bridge --ipam-driver weavemesh {subnets} lan")

    def run(name, options):
        return host.sh(f"docker run -d --init --name {name} {options} busybox sleep 1d")

    fixed = "--net lan --ip 10.41.7.5 --ip6 fd00:41::5"
    results = at_once(lambda: run("one", fixed), lambda: run("two", fixed))
    assert sorted(result.status for result in results) == [0, 125], results
    first, second = ("two", "one") if results[0].status else ("one", "two")
    assert_refused(host.sh(f"docker start {second}"), f"10.41.7.5 is in use by container {first}")
    assert "is in use" in run("three", "--net weave --ip 10.41.7.5").stderr
    assert "fd00:41::5 is in use" in run("four", "--net lan --ip6 fd00:41::5").stderr

    host.run(f"docker stop {first} && docker start {second}")
    assert "10.41.7.5/24" in host.run(f"docker exec {second} ip -o address")
