"""One address, one container: with concurrent starts, a partition, fixed addresses and other subnets."""

from functools import partial

import pytest

from tests.lab.helpers.checks import assert_refused, until, wait_for_ping
from tests.lab.helpers.operations import address, at_once, names, report, start, wait_for_connections
from tests.lab.networks.shared import run_on

_CREATE = "docker network create --ipam-driver weavemesh"


def wait_for_release(*hosts):
    until(lambda: not any(report(host)["IPAM"]["ActiveIPs"] for host in hosts), 30, "all addresses are free")


def try_fixed(host, ip, network="weave"):
    return host.sh(f"docker run --rm --net={network} --ip {ip} busybox true")


def test_addresses_stay_unique_with_concurrent_starts_and_a_partition(lab, joined_trio):
    host1, host2, host3 = joined_trio

    def start_on_each_host(*prefixes):
        jobs = [(host, f"{prefix}{host.number}") for host in joined_trio for prefix in prefixes]
        return at_once(*(partial(run_on, host, name, "shop", "$(weave dns-args)") for host, name in jobs))

    given = start_on_each_host("web", "db")
    lab.partition([host1], [host2, host3])
    for host, count in zip(joined_trio, (0, 1, 1), strict=True):
        wait_for_connections(host, count, timeout=120)
    given += start_on_each_host("apart")
    wait_for_ping(host2, "apart2", "apart3")

    lab.unblock()
    for host in joined_trio:
        wait_for_connections(host, 2, timeout=120)
    assert len(set(given)) == 9
    for host in joined_trio:
        for target in given:
            wait_for_ping(host, f"apart{host.number}", target, timeout=60)
        until(lambda host=host: {row["Address"] for row in names(host)} == {*given}, 60, "names have merged")
        assert report(host)["IPAM"]["ActiveIPs"] == 3
    at_once(*(partial(host.run, "docker rm -f $(docker ps -qf network=shop)") for host in joined_trio))
    wait_for_release(*joined_trio)


def test_a_fixed_address_goes_to_one_container(launched_pair):
    host1, host2 = launched_pair
    fixed = "10.32.0.77"
    winner, _ = race_for_address(host1, f"--net=weave --ip {fixed}")
    assert_refused(try_fixed(host1, fixed), f"{fixed} is in use by container {winner} of this host", 125)
    elsewhere = try_fixed(host2, fixed)
    assert_refused(elsewhere, f"address {fixed}/12 is owned by other peer", 125)
    assert "(host1)" in elsewhere.stderr

    # A stopped container loses it to one that asks for it.
    host1.run(f"docker stop {winner}")
    assert start(host2, "heir", f"--net=weave --ip {fixed}") == fixed
    assert_refused(host1.sh(f"docker start {winner}"), "owned by other peer")


@pytest.mark.night
def test_a_fixed_address_on_a_bridge_goes_to_one_container(launched_host):
    host = launched_host
    subnets = "--subnet 10.41.7.0/24 --gateway 10.41.7.1 --ipv6 --subnet fd00:41::/64 --gateway fd00:41::1"
    host.run(f"{_CREATE} -d bridge {subnets} lan")
    winner, loser = race_for_address(host, "--net lan --ip 10.41.7.5 --ip6 fd00:41::5")
    assert_refused(host.sh(f"docker start {loser}"), f"10.41.7.5 is in use by container {winner}")
    assert_refused(try_fixed(host, "10.41.7.5"), "is in use", 125)
    assert_refused(host.sh("docker run --rm --net lan --ip6 fd00:41::5 busybox"), "fd00:41::5 is in use", 125)
    host.run(f"docker stop {winner} && docker start {loser}")
    assert "10.41.7.5/24" in host.run(f"docker exec {loser} ip -o address")


def race_for_address(host, options):
    """Start two containers at once. Returns the name of the one that runs, and that of the refused one."""
    run = f"docker run -d --init {options} --name %s busybox sleep 1d"
    results = at_once(*(partial(host.sh, run % name) for name in ("one", "two")))
    assert sorted(result.status for result in results) == [0, 125], results
    assert any("is in use by" in result.stderr for result in results), results
    return ("two", "one") if results[0].status else ("one", "two")


def test_stopped_containers_keep_their_addresses_until_others_ask_for_them(launched_pair):
    host1, host2 = launched_pair
    kept, taken = run_on(host2, "web", "weave"), run_on(host2, "job", "weave")
    host2.run("docker stop web job && docker restart weave")
    wait_for_connections(host2, 1, timeout=60)
    assert run_on(host2, "new", "weave") not in (kept, taken)

    # The address does not return to the container that merely had it before.
    host1.run(f"docker run --name heir --net=weave --ip {taken} busybox true")
    host2.run("docker restart weaveplugin")
    until(lambda: host2.run("docker start job"), 60, "the plugin serves again")
    host2.run("docker start web")
    assert address(host2, "web") == kept and address(host2, "job") != taken
    host1.run("docker start -a heir")
    host2.run("docker rm -f web job new")
    wait_for_release(host2)


def test_networks_of_docker_allocate_from_their_subnets_if_those_are_in_the_range(launched_pair):
    host1, host2 = launched_pair
    for host in launched_pair:
        host.run(f"{_CREATE} -d weavemesh --subnet 10.40.0.0/16 inside")
        host.run(f"{_CREATE} -d weavemesh --subnet 10.99.0.0/16 outside")
    first, second = (run_on(host, "web", "inside") for host in launched_pair)
    assert first != second and first.startswith("10.40.") and second.startswith("10.40.")
    wait_for_ping(host1, "web", second)

    refused = host1.sh("docker run --rm --net=outside busybox true")
    assert_refused(refused, "range 10.99.0.0/16 out of bounds: 10.32.0.0/12", 125)
    for host in launched_pair:
        host.run(f"docker network connect --ip 10.99.3.{host.number} outside web")
    wait_for_ping(host2, "web", "10.99.3.1")
