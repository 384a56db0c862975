"""All kinds of traffic arrive intact between containers on two hosts."""

import pytest

from tests.lab.datapath.traffic import check_traffic, find_endpoint
from tests.lab.helpers.operations import start


def start_on_each(hosts, network):
    for host in hosts:
        start(host, f"on-{network}", f"--net={network}")
    return [find_endpoint(host, f"on-{network}") for host in hosts]


@pytest.mark.smoke
@pytest.mark.full
def test_an_encrypted_network_carries_all_traffic(joined_pair):
    check_traffic(*start_on_each(joined_pair, "shop"), has_shortcut=False)


def test_vxlan_carries_all_traffic_of_the_automatic_and_a_created_network(launched_pair):
    one, _ = launched_pair
    one.run("weave network create shop")
    for network in ("weave", "shop"):
        check_traffic(*start_on_each(launched_pair, network))
