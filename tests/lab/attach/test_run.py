"""`weave run`, `start`, `restart`, `dns-add`, `dns-remove` and `prime` behave as in Weave Net."""

from __future__ import annotations

import pytest

from tests.lab.harness.hosts import LabHost
from tests.lab.helpers.checks import assert_refused, resolves, until, wait_for_ping
from tests.lab.helpers.operations import names, ps_addresses, report

TwoHosts = tuple[LabHost, LabHost]


def lookup(host: LabHost, name: str) -> list[str]:
    """The addresses that weaveDNS has for a name, sorted."""
    return sorted(host.run(f"weave dns-lookup {name}").split())


def wait_for_name(host: LabHost, name: str, addresses: list[str]) -> None:
    until(lambda: lookup(host, name) == addresses, 30, f"{name} is {addresses} on {host.name}")


@pytest.mark.smoke
@pytest.mark.full
def test_containers_are_run_started_and_restarted_with_addresses_and_names(launched_pair: TwoHosts) -> None:
    host1, host2 = launched_pair
    container_id = host1.run(
        "weave run 10.2.1.1/24 net:default --name web --add-host box:10.9.9.9"
        " --add-host gate:host-gateway -ti busybox"
    )
    assert len(container_id) == 64 and container_id == host1.run("docker inspect -f '{{.Id}}' web")
    first, default = (cidr.split("/")[0] for cidr in ps_addresses(host1, "web"))
    assert first == "10.2.1.1"
    host2.run("weave run 10.2.1.2/24 net:default --name bar -h bar.weave.local -ti busybox")
    for container, host, target in (("web", host1, "bar"), ("bar", host2, "web"), ("bar", host2, "10.2.1.1")):
        wait_for_ping(host, container, target)
    until(lambda: lookup(host2, "web") == sorted((first, default)), 30, "both addresses have arrived")
    hosts = host1.run("docker exec web cat /etc/hosts").splitlines()
    assert {
        "10.2.1.1    web.weave.local web",
        f"{default}    web.weave.local web",
        "10.9.9.9     box",
        "172.17.0.1     gate",
    } <= set(hosts)
    assert "224.0.0.0/4 dev ethwe" in host1.run("docker exec web ip route")
    assert host1.run("docker exec web hostname") == "web.weave.local"

    assert host1.run("weave restart web") == "web"
    assert ps_addresses(host1, "web") == [f"{first}/24", f"{default}/12"]
    until(lambda: lookup(host2, "web") == sorted((first, default)), 30, "the names are back")
    wait_for_ping(host2, "bar", "web")
    records = [entry for entry in names(host1) if entry["Hostname"] == "web.weave.local."]
    assert len(records) == 2, "no entry was added"

    host2.run("docker stop -t 0 bar")
    until(lambda: lookup(host1, "bar") == [], 30, "the stopped container has no name")
    assert host2.run("weave start 10.2.1.3/24 bar") == "bar"
    until(lambda: lookup(host1, "bar") == ["10.2.1.3"], 30, "the name is back")
    wait_for_ping(host2, "bar", "10.2.1.1")

    host1.run("weave run --without-dns --no-multicast-route --no-rewrite-hosts --name other -ti busybox")
    assert "224.0.0.0/4" not in host1.run("docker exec other ip route")
    assert "weave.local" not in host1.run("docker exec other cat /etc/resolv.conf")
    assert "created by Weave" not in host1.run("docker exec other cat /etc/hosts")


def test_failed_run_is_reported_and_the_container_killed(launched_host: LabHost) -> None:
    host = launched_host
    for arguments, status, message in (
        ("run --no-such-flag busybox", 125, "no-such-flag"),
        ("run net:10.99.0.0/24 --name web -ti busybox", 1, "out of bounds"),
    ):
        assert_refused(host.sh(f"weave {arguments}"), message, status)
    assert host.run("docker inspect -f '{{.State.Running}}' web") == "false", "killed"
    refused = host.sh("weave start net:10.99.0.0/24 web")
    assert refused.status == 1 and "out of bounds" in refused.stderr, refused
    assert host.run("docker inspect -f '{{.State.Running}}' web") == "false", "killed again"
    assert report(host)["IPAM"]["ActiveIPs"] == 0


def test_names_are_added_and_removed_by_hand(launched_pair: TwoHosts) -> None:
    host1, host2 = launched_pair
    assert host2.sh("weave prime").stdout == ""
    host1.run("weave run 10.2.1.1/24 10.2.2.1/24 -h own.weave.local --name web -ti busybox")
    assert host1.run("weave dns-add web -h second.weave.local") == ""
    assert host1.run("weave dns-add 10.2.1.27 10.2.1.28 -h box.weave.local") == ""
    assert host1.run("weave dns-add 10.2.1.29 web -h third.weave.local") == ""
    assert host1.run("weave dns-add 10.2.1.30 web") == "", "its own name"
    for name, addresses in (
        ("second", ["10.2.1.1", "10.2.2.1"]),
        ("box", ["10.2.1.27", "10.2.1.28"]),
        ("third", ["10.2.1.29"]),
        ("own", ["10.2.1.1", "10.2.1.30", "10.2.2.1"]),
    ):
        wait_for_name(host2, name, addresses)
    host2.run("docker run -tdi --name asks $(weave dns-args) busybox")
    assert resolves(host2, "asks", "box") in ("10.2.1.27", "10.2.1.28")

    host1.run("weave dns-remove 10.2.1.27 -h box.weave.local")
    host1.run("weave dns-remove web -h second.weave.local")
    host1.run("weave dns-remove 10.2.1.29 web")
    until(
        lambda: (
            (lookup(host2, "box"), lookup(host2, "second"), lookup(host2, "third")) == (["10.2.1.28"], [], [])
        ),
        30,
        "gone",
    )
    host1.run("weave dns-remove web")
    until(lambda: lookup(host2, "own") == ["10.2.1.30"], 30, "all names of its addresses are gone")
    host1.run("weave dns-remove 10.2.1.28 -h box.weave.local")
