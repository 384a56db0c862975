"""Networks that are created or recreated while hosts are apart."""

from __future__ import annotations

import json

import pytest

from tests.advice import accepted
from tests.lab.doctor.diagnosis import diagnose, find_fix
from tests.lab.helpers.browser import open_page
from tests.lab.helpers.checks import assert_refused, resolves, until, wait_for_ping
from tests.lab.helpers.operations import address, report, start, wait_for_connections
from tests.lab.helpers.queries import ask_router
from tests.lab.networks.shared import problems, run_on


def find_block(host, name):
    return next(row["allocatedFrom"] for row in ask_router(host, "/network") if row["name"] == name)


def create_in_addresses_of(owner, host, name):
    """Create a network whose addresses mostly belong to `owner`; returns the first three bytes."""
    for number in range(1, 40, 2):
        host.run(f"weave network create --subnet 10.60.{number}.0/24 {name}")
        if ask_router(owner, f"/network/{name}/hosts")[0]["freeAddresses"] > 128:
            return f"10.60.{number}"
        host.run(f"weave network rm {name}")
    raise AssertionError(f"no subnet was placed in the addresses of {owner.name}")


def launch_with_equal_shares(hosts):
    host1, host2 = hosts
    host1.run("weave launch $HOST2", timeout=300)
    host2.run("weave launch --wait $HOST1", timeout=300)
    host1.run("docker run --rm --net=weave busybox true")


def read_metric(host, name):
    text = host.run("curl -fsS --unix-socket /run/weave/router.sock http://localhost/metrics")
    return next(int(line.split()[1]) for line in text.splitlines() if line.startswith(f"{name} "))


def check_and_fix_duplicate(hosts, ip, containers):
    """All views of both hosts name the same host, where doctor's fix ends the duplicate."""
    message = f"address {ip} is used by"

    def read_fixes():
        documents = [json.loads(host.run("weave status -o json"))["data"] for host in hosts]
        first, second = (
            [row["users"] for row in data["duplicateAddresses"] if row["address"] == ip] for data in documents
        )
        assert first == second
        assert first and any(user["fix"] for user in first[0]), "no user has to yield yet"
        return {user["host"]: user["fix"] for user in first[0]}

    fixes = until(read_fixes, 60, "both hosts report the duplicate, and have decided who keeps the address")
    keeper, loser = sorted(hosts, key=lambda host: bool(fixes[host.name]))
    assert fixes == {keeper.name: None, loser.name: "weave doctor"}
    for host in hosts:
        status = " ".join(host.run("weave status").split())
        assert message in status and f"On {loser.name}, run: weave doctor" in status
        with host.terminal("weave status") as terminal:
            terminal.wait_for(r"PROBLEMS +2 of 2 hosts")
        assert read_metric(host, "weave_duplicate_addresses")
    assert find_fix(keeper, "may reach the wrong one") == f"# On {loser.name}, run: weave doctor"
    loser.run(accepted(find_fix(loser, f"{ip}")))
    assert address(keeper, containers[keeper.name]) == ip != address(loser, containers[loser.name])
    for host in hosts:
        until(lambda host=host: message not in host.run("weave status"), 30, "the duplicate is gone")
        assert not [row for row in diagnose(host) if f"{ip}," in row["seen"] or f"{ip} " in row["seen"]]


@pytest.mark.night
def test_a_recreated_network_does_not_repeat_the_addresses_of_an_absent_host(two_hosts):
    host1, host2 = two_hosts
    launch_with_equal_shares(two_hosts)
    prefix = create_in_addresses_of(host2, host1, "shop")
    web = run_on(host2, "web", "shop")
    until(lambda: all(row["Free"] for row in report(host1)["IPAM"]["Reserves"]), 30, "host1 has a reserve")
    block = find_block(host1, "shop")

    host2.run("docker stop weave")
    host1.run(f"weave network rm shop && weave network create --subnet {prefix}.0/24 shop")
    assert run_on(host1, "db", "shop") != web
    assert find_block(host1, "shop") == block
    assert_refused(host1.sh(f"docker run --rm --net=shop --ip {web} busybox true"), "host2", 125)

    host2.run("docker start weave")
    wait_for_ping(host1, "db", web)
    assert not problems(host1)


@pytest.mark.night
def test_subnets_that_hosts_define_apart_are_reported_when_they_meet(two_hosts, tmp_path):
    host1, host2 = two_hosts
    launch_with_equal_shares(two_hosts)
    for host, other, container, name in ((host1, host2, "db", "blog"), (host2, host1, "web", "wiki")):
        other.run("docker stop weave")
        host.run("docker start weave")
        until(lambda host=host: report(host)["Ready"], 30, "the router is ready")
        host.run("weave network create --subnet 10.60.1.0/24 shop")
        host.run(f"weave network create --subnet 10.60.2.0/24 {name}")
        assert run_on(host, container, "shop", "$(weave dns-args)") == "10.60.1.1"
        assert run_on(host, f"{container}-client", "shop", "$(weave dns-args)") == "10.60.1.2"
    host2.run("docker rm -f web-client")
    host1.run("docker start weave")
    wait_for_connections(host1, 1, timeout=60)

    overlap = "network wiki (10.60.2.0/24) overlaps network blog (10.60.2.0/24)"
    until(lambda: "DuplicateAddresses" in report(host1), 60, "host1 has host2's containers")
    assert resolves(host1, "db-client", "web") is None
    assert resolves(host1, "db-client", "web.weave.local") is None
    url = host2.run("weave status --web")
    with open_page(url, namespace=host2.outside("/proc/1/ns/net"), directory=tmp_path) as page:
        page.shows("Problems: 2 of 2 hosts")
        page.shows("address 10.60.1.1 is used by")
        page.shows(overlap)
    check_and_fix_duplicate(two_hosts, "10.60.1.1", {"host1": "db", "host2": "web"})
    wait_for_ping(host1, "db", "web")

    for host in two_hosts:
        assert overlap in host.run("weave status") and read_metric(host, "weave_overlapping_networks") == 1
    assert "weave network rm wiki" in find_fix(host1, overlap)
    host1.run("weave network rm wiki && weave network create wiki")
    for host in two_hosts:
        assert not diagnose_networks(host)


def diagnose_networks(host):
    return [row for row in diagnose(host) if row["code"].startswith(("networks.", "containers."))]


@pytest.mark.night
def test_a_duplicate_after_a_takeover_is_reported_on_both_hosts(two_hosts):
    host1, host2 = two_hosts
    launch_with_equal_shares(two_hosts)
    ip = start(host2, "web")
    host2.run("docker stop weave")
    until(lambda: "taken over" in host1.run("weave rmpeer host2"), 20, "host2 is removed")
    start(host1, "db", f"--net=weave --ip {ip}")
    host2.run("docker start weave")
    until(lambda: "has taken over" in host2.run("weave status"), 60, "host2 reports the takeover")
    host2.run("weave rejoin", timeout=120)
    check_and_fix_duplicate(two_hosts, ip, {"host1": "db", "host2": "web"})
