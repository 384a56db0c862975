"""Advice about other hosts: one that is dead, restored from a snapshot, or not connected directly."""

from __future__ import annotations

import re
import subprocess
from pathlib import Path

import pytest

from tests.advice import accepted, decided
from tests.lab.doctor.diagnosis import LIMIT_S, diagnose, find_fix
from tests.lab.harness.hosts import LabHost
from tests.lab.helpers.checks import until, wait_for_ping
from tests.lab.helpers.copies import copy_disk
from tests.lab.helpers.operations import address, names, report, start, wait_for_connections
from weave_cli.diagnosis.host_states import list_hosts
from weave_cli.net.roles import HUB_OPTION

pytestmark = pytest.mark.night


def test_dead_member_is_revoked(two_hosts: tuple[LabHost, LabHost]) -> None:
    first, second = two_hosts
    first.run("weave launch-router --encrypt", timeout=LIMIT_S)
    second.run(f"weave launch-router --join {first.run('weave invite -q')} && weave expose", timeout=LIMIT_S)
    second.run("docker stop weave")
    command = decided(find_fix(first, "owns addresses but is unreachable"))
    assert command == "weave revoke host2"
    first.run(command)
    assert [member["NickName"] for member in report(first)["Router"]["Members"]] == ["host1"]
    until(lambda: "host2" not in str(diagnose(first)), 60, "doctor no longer names the host")


def test_restored_host_with_an_outdated_network(two_hosts: tuple[LabHost, LabHost], tmp_path: Path) -> None:
    first, second = two_hosts
    create = "weave network create --subnet 10.48.0.0/24"
    second.run(f"weave launch --proxy=false && {create} shop", timeout=LIMIT_S)
    taken = start(second, "web", "--net=shop --restart=always")
    # The plugin learns from Docker's events whose address it is, just after the start.
    until(lambda: names(second), 30, "the plugin knows the container")
    second.power_off()
    copy_disk(second.disk, tmp_path)
    second.boot()

    # After the snapshot, a host joins and gets the container's address, and the network becomes internal.
    first.run("weave launch --proxy=false $HOST2", timeout=LIMIT_S)
    until(lambda: first.run("weave network wait shop") == "", 90, "the new host has the network")
    second.run("docker rm -f web")
    first.run(f"weave network rm shop && {create} --internal shop", timeout=LIMIT_S)
    first.run(f"docker create --init --name new --net=shop --ip {taken} busybox sleep 1d")
    until(lambda: first.run("docker start new"), 60, "the address is released")

    first.run("docker stop weave")
    second.power_off()
    copy_disk(tmp_path, second.disk)
    subprocess.run(["find", tmp_path, "-mindepth", "1", "-delete"], check=True)
    second.boot()
    until(lambda: address(second, "web") == taken, 90, "the container has its old address")
    first.run("docker start weave")

    until(lambda: "host1 has taken over" in second.run("weave status"), 90, "the restored host names host1")
    reason = "its addresses were taken over"
    until(lambda: [host.reason for host in list_hosts(report(first))] == [reason], 90, "host1 knows why")
    command = decided(find_fix(first, "restored from an old backup"), "On that host")
    output = second.run(f"{command} 2>&1", timeout=LIMIT_S)
    second.run(accepted(re.search("To give container web another one: (.*)", output)[1]), timeout=LIMIT_S)
    assert address(second, "web") != taken
    wait_for_ping(second, "web", taken)
    for host in two_hosts:
        until(lambda host=host: all(row["verdict"] == "note" for row in diagnose(host)), 90, "all is well")


def test_a_fixed_address_is_replaced_without_losing_aliases_or_role(two_hosts) -> None:
    first, second = two_hosts
    first.run("weave launch --proxy=false", timeout=LIMIT_S)
    second.run("weave launch --proxy=false --wait $HOST1", timeout=LIMIT_S)
    first.run("weave network create --isolate-containers --subnet 10.48.0.0/24 shop", timeout=LIMIT_S)
    second.run("weave network wait shop")
    taken = start(second, "hub", f"--net name=shop,ip=10.48.0.7,alias=db,driver-opt={HUB_OPTION}=true")
    second.run("docker stop weave")
    until(lambda: first.run("weave rmpeer host2"), 90, "the addresses are taken over")
    start(first, "spoke", f"--net=shop --ip {taken} $(weave dns-args)")
    second.run("docker start weave")
    until(lambda: "host1 has taken over" in second.run("weave status"), 90, "the host has noticed")

    output = second.run("weave rejoin 2>&1", timeout=LIMIT_S)
    second.run(decided(re.search("To give container hub another one: (.*)", output)[1]), timeout=LIMIT_S)
    assert address(second, "hub") != taken
    wait_for_ping(first, "spoke", "db", timeout=60)  # a spoke reaches only hubs
    assert all(row["verdict"] != "failure" for row in diagnose(second))


def test_relayed_host_is_connected(three_hosts: tuple[LabHost, LabHost, LabHost]) -> None:
    first, second, third = three_hosts
    first.run("weave launch-router --no-discovery", timeout=LIMIT_S)
    for host in (second, third):
        host.run("weave launch-router --no-discovery $HOST1", timeout=LIMIT_S)

    def list_fixes() -> list[str]:
        return [host.fix for host in list_hosts(report(second)) if host.reason == "no direct connection"]

    (fix,) = until(list_fixes, 60, "the third host is relayed")
    second.run(accepted(fix))
    wait_for_connections(second, 2)
    assert not list_fixes()
