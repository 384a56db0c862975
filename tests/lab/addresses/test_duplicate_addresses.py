"""Networks that span hosts while each host's Docker assigns their addresses."""

from __future__ import annotations

import pytest

from tests.lab.harness.hosts import LabHost
from tests.lab.helpers.checks import resolves, until, wait_for_ping
from tests.lab.helpers.operations import list_problems, start, wait_for_connections


def wait_for_name(host: LabHost, name: str, address: str) -> None:
    until(lambda: address in host.run(f"weave dns-lookup {name}").split(), 30, f"{name} is {address}")


@pytest.mark.night
def test_an_address_from_docker_is_not_used_on_two_hosts(launched_pair: tuple[LabHost, LabHost]) -> None:
    host1, host2 = launched_pair
    for host in launched_pair:
        for options in (
            # Without --subnet, the engine's choice depends on the networks that earlier tests created.
            "-d weavemesh --subnet 172.28.0.0/24 shop",
            "-d weave -o works.weave.network=mall --subnet 172.29.0.0/24 mall",
            f"-d weavemesh --subnet 172.30.0.0/16 --ip-range 172.30.{host.number}.0/24 divided",
            f"-d weavemesh --subnet 172.31.{host.number}.0/24 --ipv6 --subnet fd00:5::/64 six",
        ):
            host.run(f"docker network create {options}")
    for network in ("shop", "mall", "six"):
        taken = start(host1, f"{network}-db", f"--net={network}")
        wait_for_name(host1, f"{network}-db", taken)
        refused = host2.sh(f"docker run --rm --net={network} busybox true")
        assert refused.status == 125, refused
        assert (
            f"address {'fd00:5::2' if network == 'six' else taken} is already in use on host1"
            in refused.stderr
        )
    assert "already in use on host1" in host2.run("docker logs weaveplugin 2>&1")

    # Addresses that the user keeps apart work, and so do their names.
    for network, options in (("divided", ""), ("mall", "--ip 172.29.0.77")):
        wait_for_name(host1, f"{network}-far", start(host2, f"{network}-far", f"--net={network} {options}"))
        start(host1, f"{network}-near", f"--net={network} $(weave dns-args)")
        wait_for_ping(host1, f"{network}-near", f"{network}-far.weave.local")
    assert not host2.sh("weave dns-lookup shop-db").stdout.strip()
    assert {problem.partition(":")[0] for problem in list_problems(host1, "containers")} == {
        "containers.ipam"
    }


@pytest.mark.night
def test_duplicates_created_while_disconnected_are_reported(
    two_hosts: tuple[LabHost, LabHost],
) -> None:
    host1, host2 = two_hosts
    for host, name in ((host1, "db"), (host2, "web")):
        host.run("weave launch", timeout=120)
        host.run("docker network create -d weavemesh --subnet 172.30.0.0/16 --ip-range 172.30.1.0/24 shop")
        shared = start(host, name, "--net=shop $(weave dns-args)")
        wait_for_name(host, name, shared)
    alone = start(host1, "cache", "--net=shop")
    wait_for_name(host1, "cache", alone)
    host2.run("weave connect $HOST1")
    wait_for_connections(host2, 1)
    wait_for_name(host2, "cache", alone)
    assert resolves(host2, "web", "db.weave.local") is None
    duplicate = f"containers.duplicate: container web has the address {shared}, which is also in use on host1"
    assert duplicate in list_problems(host2)
    host2.run("docker rm -f web")
    wait_for_name(host2, "db", shared)
