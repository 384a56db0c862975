"""Reserves get in the way of neither fixed addresses, small subnets nor a host that leaves."""

import json
from functools import partial

import pytest

from tests.lab.checks import assert_refused, until
from tests.lab.networks.shared import run_on
from tests.lab.operations import at_once, report, wait_for_connections

pytestmark = pytest.mark.timeout(900)

#: Otherwise these are in the first reserve that the founder grants.
_FIXED = {"small": "10.60.1.14", "large": "10.60.2.190"}


def count_free(host):
    return {reserve["Network"]: reserve["Free"] for reserve in report(host)["IPAM"].get("Reserves", ())}


def list_owners(host):
    return {entry["Nickname"] for entry in report(host)["IPAM"]["Entries"]}


def wait_until_ok(host):
    until(lambda: "PROBLEMS" not in host.run("weave status"), 30, f"{host.name} reports no problem")


def join_idle(host):
    host.run("weave launch --wait $HOST1", timeout=180)
    until(lambda: count_free(host) and all(count_free(host).values()), 60, f"{host.name} has its reserves")


def test_fixed_addresses_stay_free_after_a_reboot_and_while_an_idle_host_is_off(two_hosts):
    host1, host2 = two_hosts
    host1.run("weave launch && weave network create --subnet 10.60.1.0/28 small", timeout=180)
    host1.run("weave network create --subnet 10.60.2.0/24 large")
    for network, fixed in (*_FIXED.items(), ("small", "10.60.1.1")):
        host1.run(f"docker run --rm --net={network} --ip {fixed} busybox true")
    until(lambda: report(host1)["IPAM"]["ActiveIPs"] == 0, 30, "the addresses are released")
    host1.power_off()
    host1.boot()
    until(lambda: "Plugin" in report(host1), 120, "weave runs again")
    assert run_on(host1, "web", "small") == "10.60.1.2"
    taken = host1.sh("docker run --rm --net=small --ip 10.60.1.2 busybox true")
    assert_refused(taken, "10.60.1.2 is in use by container web", 125)

    join_idle(host2)
    host2.run("docker stop weave")
    for network, fixed in _FIXED.items():
        host1.run(f"docker run --rm --net={network} --ip {fixed} busybox true")

    host2.run("docker start weave")
    wait_for_connections(host2, 1, timeout=60)
    assert host2.sh("weave reset --force", timeout=120).stderr.startswith("Handed this host's addresses over")
    until(lambda: list_owners(host1) == {"host1"}, 20, "host1 has all addresses")
    wait_until_ok(host1)
    host1.run("weave rmpeer host2")  # as in scripts for earlier releases


@pytest.mark.night
@pytest.mark.parametrize("trouble", ["none", "cut off", "router stopped"])
def test_forced_reset_hands_over_or_prints_the_fix(lab, two_hosts, trouble):
    host1, host2 = two_hosts
    host1.run("weave launch && weave prime", timeout=180)
    join_idle(host2)
    if trouble == "cut off":
        lab.cut(host2)
        wait_for_connections(host2, 0, timeout=120)
    elif trouble == "router stopped":
        host2.run("weave stop-router")
    result = host2.sh("weave reset --force", timeout=120)
    assert result.status == 0, result
    if trouble != "none":
        fix = result.stderr.splitlines()[-1].rpartition(": ")[2]
        assert fix == "weave rmpeer host2"
        until(lambda: host1.run(fix), 120, "host1 has taken the addresses over")
    until(lambda: list_owners(host1) == {"host1"}, 20, "host1 has all addresses")
    wait_until_ok(host1)


@pytest.mark.night
def test_nearly_full_subnet_is_a_note_and_a_full_one_is_named(three_hosts):
    host1, *others = three_hosts
    host1.run("weave launch && weave prime && weave network create --subnet 10.60.1.0/29 tiny", timeout=180)
    at_once(*(partial(join_idle, host) for host in others))
    for number in range(4):
        run_on(host1, f"web{number}", "tiny")

    def list_verdicts():
        outputs = (host.sh("weave doctor -o json", timeout=120).stdout for host in three_hosts)
        findings = [finding for output in outputs for finding in json.loads(output)["data"]["findings"]]
        return {finding["verdict"] for finding in findings if finding["code"] == "daemons.reserve"}

    assert list_verdicts() == {"ok", "note"}
    run_on(host1, "web4", "tiny")
    run_on(host1, "web5", "tiny")
    assert_refused(host1.sh("docker run --rm --net=tiny busybox true"), "the subnet is full", 125)
    until(lambda: not report(host1)["IPAM"]["PendingAllocates"], 10, "no container is waiting")
