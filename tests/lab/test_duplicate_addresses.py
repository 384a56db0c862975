"""Networks that span hosts while each host's Docker assigns their addresses."""

from __future__ import annotations

import json

from tests.lab.asking import launch_joined, meets, start
from tests.lab.checks import pings, resolves, until
from tests.lab.hosts import LabHost


def findings(host: LabHost) -> dict[str, tuple[str, str]]:
    rows = json.loads(host.sh("weave doctor -o json").stdout)["data"]["findings"]
    return {row["code"]: (row["verdict"], row["seen"]) for row in rows}


def has_name(host: LabHost, name: str, address: str) -> None:
    until(lambda: address in host.run(f"weave dns-lookup {name}").split(), 30, f"{name} is {address}")


def test_an_address_from_docker_is_not_used_on_two_hosts(two_hosts: tuple[LabHost, LabHost]) -> None:
    one, two = two_hosts
    launch_joined(two_hosts)
    for host in two_hosts:
        for options in (
            # Without --subnet, the engine's choice depends on the networks that earlier tests created.
            "-d weavemesh --subnet 172.28.0.0/24 shop",
            "-d weave -o works.weave.network=mall --subnet 172.29.0.0/24 mall",
            f"-d weavemesh --subnet 172.30.0.0/16 --ip-range 172.30.{host.number}.0/24 divided",
            f"-d weavemesh --subnet 172.31.{host.number}.0/24 --ipv6 --subnet fd00:5::/64 six",
        ):
            host.run(f"docker network create {options}")
    for network in ("shop", "mall", "six"):
        taken = start(one, f"{network}-db", f"--net={network}")
        has_name(one, f"{network}-db", taken)
        refused = two.sh(f"docker run --rm --net={network} busybox true")
        assert refused.status == 125, refused
        assert (
            f"address {'fd00:5::2' if network == 'six' else taken} is already in use on host1"
            in refused.stderr
        )
    assert "already in use on host1" in two.run("docker logs weaveplugin 2>&1")
    pings(one, "mall-db", start(one, "mall-web", "--net=mall"))

    # Addresses that the user keeps apart work, and so do their names.
    for network, options in (("divided", ""), ("mall", "--ip 172.29.0.77")):
        has_name(one, f"{network}-far", start(two, f"{network}-far", f"--net={network} {options}"))
        start(one, f"{network}-near", f"--net={network} $(weave dns-args)")
        pings(one, f"{network}-near", f"{network}-far.weave.local")
    assert not two.sh("weave dns-lookup shop-db").stdout.strip()
    found = findings(one)
    assert found["containers.ipam"][0] == "warning" and "containers.duplicate" not in found


def test_duplicates_that_arose_while_hosts_were_apart_are_reported(
    two_hosts: tuple[LabHost, LabHost],
) -> None:
    one, two = two_hosts
    for host, name in ((one, "db"), (two, "web")):
        host.run("weave launch", timeout=120)
        host.run("docker network create -d weavemesh --subnet 172.30.0.0/16 --ip-range 172.30.1.0/24 shop")
        shared = start(host, name, "--net=shop $(weave dns-args)")
        has_name(host, name, shared)
    alone = start(one, "cache", "--net=shop")
    has_name(one, "cache", alone)
    two.run("weave connect $HOST1")
    meets(two, 1)
    has_name(two, "cache", alone)
    assert resolves(two, "web", "db.weave.local") is None
    assert findings(two)["containers.duplicate"] == (
        "failure",
        f"container web has the address {shared}, which is also in use on host1",
    )
    two.run("docker rm -f web")
    has_name(two, "db", shared)
