"""Launch options take effect."""

import json
import re

import pytest

from tests.lab.helpers.checks import until, wait_for_ping
from tests.lab.helpers.operations import report, start
from tests.lab.launch.containers import LIMIT_S, run

pytestmark = pytest.mark.night

_LIST_NETWORKS = "docker network ls --filter driver=weavemesh --format '{{.Name}}'"
_MULTICAST_ROUTE = "224.0.0.0/4 dev ethwe0"


def test_a_launch_without_network_routes_and_dns(host):
    run(host, "weave launch --mesh-network-name= --no-multicast-route --no-dns")
    assert host.run(f"{_LIST_NETWORKS}; weave dns-args; ss -Hlntu sport = :53") == ""
    assert "DNS" not in report(host)
    host.run("docker network create -d weavemesh --ipam-driver weavemesh -o works.weave.multicast=true mine")
    assert start(host, "web", "--net=mine") == "10.32.0.1"
    assert _MULTICAST_ROUTE in host.run("docker exec web ip route"), "as its option says"


def test_a_launch_waits_for_its_peer_on_the_given_port_and_uses_the_given_names(two_hosts):
    one, two = two_hosts
    launch = "weave launch --proxy=false --port 7000 --mesh-network-name=foo --dns-domain=corp.example"
    timed_out = two.sh(f"{launch} --nickname=second --wait=2s $HOST1", timeout=LIMIT_S)
    assert timed_out.status == 4 and "\n  the address range: " in timed_out.stderr, timed_out
    assert re.search(rf"still missing:\n  {one.ip}: dial tcp {one.ip}:7000: .*refused", timed_out.stderr)
    assert one.run(f"{launch}. --wait", timeout=LIMIT_S) == ""

    def measure_link():
        links = json.loads(one.run("weave status topology -o json"))["data"]["links"]
        return len(links) == 1 and links[0].get("roundTripMs")

    until(measure_link, 90, "the second router kept retrying")
    assert "(second)" in one.run("weave status peers")
    assert one.run("ss -Hlntu sport = :6783") == "" and one.run(_LIST_NETWORKS) == "foo"
    assert one.run("weave dns-args") == "--dns=172.17.0.1 --dns-search=corp.example."
    start(one, "web", "--net=foo -h shop.corp.example")
    assert _MULTICAST_ROUTE in one.run("docker exec web ip route")
    start(two, "client", "--net=foo $(weave dns-args)")
    wait_for_ping(two, "client", "shop", timeout=60)
