"""Address allocation: uniqueness across hosts, release, sharing of the range, and fixed addresses."""

from __future__ import annotations

import os
from collections.abc import Sequence
from typing import Final

import pytest

from tests.lab.checks import until, wait_for_ping
from tests.lab.hosts import LabHost
from tests.lab.operations import address, at_once, launch_joined, report, start

TwoHosts = tuple[LabHost, LabHost]

# Containers that each host starts concurrently. Larger numbers are limited by Docker's speed.
_BURST: Final = int(os.environ.get("WEAVE_LAB_BURST", "4"))
_PER_CONTAINER: Final = 6.0


@pytest.mark.timeout(900 + 3 * _PER_CONTAINER * _BURST)
def test_concurrent_containers_on_three_hosts_get_unique_addresses_and_release_them(
    three_hosts: tuple[LabHost, LabHost, LabHost],
) -> None:
    launch_joined(three_hosts)
    for host in three_hosts:
        peers = {line.split()[4].split("(")[1] for line in host.run("weave status connections").splitlines()}
        assert peers == {f"{other.name})" for other in three_hosts if other is not host}
    limit = 60 + _PER_CONTAINER * _BURST
    start_many = (
        f"for i in $(seq {_BURST})"
        "; do docker run -d --net=weave --name many$i busybox sleep 1d & done >/dev/null; wait"
    )
    at_once(*(lambda host=host: host.run(start_many, timeout=limit) for host in three_hosts))
    given = [_assigned(host) for host in three_hosts]
    assert [len(addresses) for addresses in given] == [_BURST] * 3
    assert len({address for addresses in given for address in addresses}) == 3 * _BURST
    assert [_count_active(host) for host in three_hosts] == [_BURST] * 3
    end_many = "docker rm -f $(docker ps -q --filter name=many) >/dev/null"
    at_once(*(lambda host=host: host.run(end_many, timeout=limit) for host in three_hosts))
    until(
        lambda: [_count_active(host) for host in three_hosts] == [0, 0, 0], 30, "all addresses are released"
    )


def test_fixed_address_is_unique_across_hosts(launched_pair: TwoHosts) -> None:
    host1, host2 = launched_pair
    assert start(host1, "first", "--net=weave --ip 10.32.0.77") == "10.32.0.77"
    same = "docker run --rm --net=weave --ip 10.32.0.77 busybox true"
    elsewhere = host2.sh(same)
    assert elsewhere.status == 125
    assert "address 10.32.0.77/12 is owned by other peer" in elsewhere.stderr
    assert "(host1)" in elsewhere.stderr
    again = host1.sh(same)
    assert again.status == 125
    assert "address 10.32.0.77 is in use by container first of this host" in again.stderr
    assert _count_active(host1) == 1
    host1.run("docker restart -t0 first")
    assert address(host1, "first") == "10.32.0.77"
    host1.run("docker rm -f first")
    host1.run(same)


def test_only_one_concurrent_request_for_a_fixed_address_succeeds(launched_host: LabHost) -> None:
    host = launched_host
    pairs = "for i in 1 2 3 4 5; do for x in a b; do %s >/dev/null 2>>/tmp/refused & done; done; wait"
    host.run(pairs % "docker run -d --init --net=weave --ip 10.32.8.$i --name $x$i busybox sleep 1d")
    assert sorted(_assigned(host)) == [f"10.32.8.{number}/12" for number in range(1, 6)]
    assert host.run("grep -c 'is in use by .*container.* of this host' /tmp/refused") == "5"
    host.run("docker run -d --init --name attached busybox sleep 1d && weave attach 10.32.9.1/12 attached")
    host.run("weave expose 10.32.9.2/12")
    for taken, reason in (("10.32.9.1", "from 'weave attach'"), ("10.32.9.2", "from 'weave expose'")):
        refused = host.sh(f"docker run --rm --net=weave --ip {taken} busybox true")
        assert refused.status == 125 and reason in refused.stderr
    host.run("weave hide 10.32.9.2/12")


def test_range_is_shared_and_stopped_containers_keep_their_addresses(two_hosts: TwoHosts) -> None:
    host1, host2 = two_hosts
    launch_joined(two_hosts)
    halved = {"host1": "50.0%", "host2": "50.0%"}
    until(lambda: _shares(host1) == _shares(host2) == halved, 30, "both hosts show the new shares")
    start(host1, "first")
    free = start(host2, "web")
    wait_for_ping(host2, "web", address(host1, "first"))

    fixed = start(host2, "db", "--net=weave --ip 10.32.0.77")
    host2.run("docker stop -t0 db web")
    host2.run("docker create --name later --net=weave --ip 10.32.0.78 busybox")
    host2.run("weave stop-router && weave launch-router $HOST1", timeout=120)
    assert not {start(host2, f"new{number}") for number in range(3)} & {fixed, free, "10.32.0.78"}
    host2.run("docker start web db")
    assert (address(host2, "db"), address(host2, "web")) == (fixed, free)
    host2.run("docker run -d --init --name elsewhere busybox sleep 1d")
    host2.run("for name in db elsewhere web; do docker restart -t0 $name & done; wait")
    assert address(host2, "web") == free
    # Another container may ask for this very address meanwhile, and it is free when the container is removed.
    host2.run("docker stop -t0 db")
    assert start(host1, "db", "--net=weave --ip 10.32.0.77") == fixed
    assert "owned by other peer" in host2.sh("docker start db").stderr
    # An address taken with --ip is not returned to the container that merely had it before.
    for former, host in (("new0", host1), ("new1", host2), ("new2", host1)):
        taken = address(host2, former)
        host2.run(f"docker stop -t0 {former}")
        host.run(f"docker run --name after-{former} --net=weave --ip {taken} busybox true")
        if former == "new2":
            host2.run("weave stop-plugin && weave launch-plugin", timeout=120)
        host2.run(f"docker start {former}")
        assert address(host2, former) != taken
        host.run(f"docker start -a after-{former}")
    host2.run("docker rm -f $(docker ps -aq --filter network=weave)")
    until(lambda: _count_active(host2) == 0, 30, "all addresses are released")
    host2.run(f"docker run -d --init --name attached busybox sleep 1d && weave attach {free}/12 attached")
    assert "owned by other peer" in host1.sh(f"docker run --rm --net=weave --ip {free} busybox true").stderr

    host2.run("docker rm -f attached && weave reset")
    until(lambda: _shares(host1) == {"host1": "100.0%"}, 30, "the share is handed over")


@pytest.mark.smoke
@pytest.mark.full
def test_custom_network_allocates_from_its_subnet_on_every_host(launched_pair: TwoHosts) -> None:
    host1, host2 = launched_pair
    create = "docker network create -d weavemesh --ipam-driver weavemesh --subnet 10.40.0.0/16 mine"
    for host in launched_pair:
        host.run(create)
    first, second = start(host1, "first", "--net=mine"), start(host2, "second", "--net=mine")
    assert first != second
    assert first.startswith("10.40.") and second.startswith("10.40.")
    wait_for_ping(host1, "first", second)
    assert start(host1, "third", "--net=mine --ip 10.40.7.7") == "10.40.7.7"
    other = start(host1, "other")
    assert other.startswith("10.32.")


@pytest.mark.smoke
@pytest.mark.full
def test_a_network_outside_of_the_range_has_fixed_addresses_only(launched_pair: TwoHosts) -> None:
    host1, host2 = launched_pair
    create = "docker network create -d weavemesh --ipam-driver weavemesh --subnet 10.99.0.0/16 fixed"
    for host in launched_pair:
        host.run(create)
    refused = host1.sh("docker run --rm --net=fixed busybox true")
    assert refused.status == 125
    assert "range 10.99.0.0/16 out of bounds: 10.32.0.0/12" in refused.stderr
    assert start(host1, "first", "--net=fixed --ip 10.99.3.3") == "10.99.3.3"
    assert start(host2, "second", "--net=fixed --ip 10.99.3.4") == "10.99.3.4"
    wait_for_ping(host2, "second", "10.99.3.3")


def _assigned(host: LabHost) -> Sequence[str]:
    """The addresses that Docker lists for the containers on network `weave`."""
    listed = "docker network inspect -f '{{range .Containers}}{{.IPv4Address}} {{end}}' weave"
    return host.run(listed).split()


def _count_active(host: LabHost) -> int:
    status = report(host)
    assert "IPAM" in status
    return status["IPAM"]["ActiveIPs"]


def _shares(host: LabHost) -> dict[str, str]:
    """Each host's part of the range, as `weave status ipam` shows it."""
    shares = {}
    for line in host.run("weave status ipam").splitlines():
        who, _, _, share, *_ = line.split()
        shares[who.split("(")[1].rstrip(")")] = share.lstrip("(")
    return shares
