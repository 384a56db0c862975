"""What a plugin can notice of Docker 29. Each test states what older engines do instead.

test_fake_docker.py compares the calls after a refused Join, and the container's name in RequestAddress.
"""

import json

import pytest

from tests.advice import decided
from tests.lab.doctor.diagnosis import diagnose
from tests.lab.helpers.checks import assert_refused, until, wait_for_ping
from tests.lab.helpers.fault_points import plugin_hooks
from tests.lab.helpers.operations import address, report, start
from tests.lab.launch.containers import RUN, SLEEP
from weave_cli.base.settings import is_older

_CREATE = "docker network create -d weavemesh --ipam-driver weavemesh"


def is_29(host):
    return not is_older(host.engine.version, "29.0")


def list_fixes(host):
    return [decided(row["mend"]) for row in diagnose(host) if row["code"] == "plugin.lost-network"]


def test_a_port_that_is_in_use_costs_a_container_its_network(launched_host):
    """Docker publishes the ports as a part of connecting the weave network. 29.10 keeps it again."""
    host = launched_host
    start(host, "holder", "--net=weave -p 8080:80")
    host.run(f"docker create --init --name web --net=weave -p 8080:80 {SLEEP}")
    assert "port is already allocated" in host.sh("docker start web").stderr
    host.run("docker stop -t 0 holder")
    fixes = list_fixes(host)
    assert len(fixes) == (is_29(host) and is_older(host.engine.version, "29.10"))
    host.run(fixes[0] if fixes else "docker start web")
    assert address(host, "web") and host.run("docker port web")
    assert list_fixes(host) == []


def test_a_network_can_be_copied_from_its_inspect_data(launched_host):
    host = launched_host
    host.run(f"{_CREATE} --subnet 10.32.8.0/24 first")
    (pool,) = json.loads(host.run("docker network inspect first"))[0]["IPAM"]["Config"]
    assert pool.get("Gateway") == ("10.32.8.0" if is_29(host) else None)
    host.run(f"docker network rm first && {_CREATE} --subnet 10.32.8.0/24 --gateway 10.32.8.0 copy")
    assert "10.32.8.0" not in host.run("curl -s --unix-socket /run/weave/router.sock http://weave/ip")
    assert start(host, "web", "--net=copy").startswith("10.32.8.")


def test_the_placeholder_gateway_keeps_no_address_reserved(host):
    """Older engines show the placeholder only if the network was created with it."""
    host.run(f"{plugin_hooks(reconcile_interval_s=2)} weave launch --proxy=false", timeout=120)
    gateway = "" if is_29(host) else "--gateway 10.32.8.16"
    host.run(f"{_CREATE} --subnet 10.32.8.0/27 large")
    start(host, "job", "--rm --net=large --ip=10.32.8.16")
    host.run(f"{_CREATE} --subnet 10.32.8.16/28 {gateway} small")
    host.power_off()
    host.boot()
    until(lambda: report(host)["IPAM"]["ActiveIPs"] == 0, 60, "the address is released")


def test_subnets_and_addresses_that_only_docker_29_accepts(launched_host):
    host = launched_host
    assert_refused(host.sh(f"{_CREATE} --subnet 0.0.0.0/24 any"), "cannot choose a subnet of a given size")
    host.run(f"{_CREATE} plain")
    fixed = host.sh(f"{RUN} --name fixed --net=plain --ip=10.32.9.9 {SLEEP}")
    assert (fixed.status == 0) == is_29(host), fixed
    if is_29(host):
        assert address(host, "fixed") == "10.32.9.9"


@pytest.mark.night
def test_a_container_on_a_lan_keeps_its_default_route(launched_host):
    """Docker 29 also leaves it on docker_gwbridge."""
    host = launched_host
    host.run(
        "docker network create -d macvlan -o parent=eth0 --subnet 198.51.100.0/24 --gateway 198.51.100.1 lan"
    )
    other = start(host, "other")
    start(host, "camera")
    host.run("docker network connect lan camera")
    assert "default via 198.51.100.1 " in host.run("docker exec camera ip route")
    wait_for_ping(host, "camera", other)
