"""`weave attach` and `detach`: address forms, names, /etc/hosts and rollback."""

from __future__ import annotations

import pytest

from tests.lab.harness.hosts import LabHost
from tests.lab.helpers.checks import assert_refused, resolves, until, wait_for_ping
from tests.lab.helpers.operations import at_once, launch_joined, names, ps_addresses, report, start

TwoHosts = tuple[LabHost, LabHost]

RANGE = "--ipalloc-range=10.2.0.0/16 --ipalloc-default-subnet=10.2.3.0/24"


def run_unattached(host: LabHost, name: str, options: str = "") -> None:
    """Run a container on Docker's default network only."""
    host.run(f"docker run -tdi --name {name} {options} busybox")


def list_named(host: LabHost, name: str) -> set[str]:
    return {entry["Address"] for entry in names(host) if entry["Hostname"] == f"{name}.weave.local."}


@pytest.mark.smoke
def test_containers_on_two_hosts_connect_with_every_address_form(two_hosts: TwoHosts) -> None:
    host1, host2 = two_hosts
    launch_joined(two_hosts, RANGE)
    run_unattached(host1, "aa", "-h aa.weave.local $(weave dns-args -h aa)")
    run_unattached(host2, "bb", "-h bb.weave.local $(weave dns-args -h bb)")
    *given, default = host1.run(
        "weave attach 10.9.1.1/24 ip:10.9.2.1/24 net:10.2.8.0/24 net:default aa"
    ).split()
    assert given == ["10.9.1.1", "10.9.2.1", "10.2.8.1"]
    assert host1.run("weave attach aa") == default, "attach is idempotent"
    assert default.startswith("10.2.3.")
    host2.run("weave attach ip:10.9.1.2/24 10.9.2.2/24 bb")
    allocated = host2.run("weave attach net:10.2.8.0/24 net:default bb").split()
    for target in ("10.9.1.1", "10.9.2.1", "10.2.8.1", default):
        wait_for_ping(host2, "bb", target)
    wait_for_ping(host1, "aa", allocated[0])
    assert ps_addresses(host1, "aa") == ["10.9.1.1/24", "10.9.2.1/24", "10.2.8.1/24", f"{default}/24"]
    attached = {*given, default}
    until(lambda: list_named(host2, "aa") == attached, 30, "the names have arrived")
    assert resolves(host2, "bb", "aa") in attached
    assert "224.0.0.0/4 dev ethwe" in host1.run("docker exec aa ip route")
    exposed, *others = (line.split() for line in host1.run("weave ps").splitlines())
    assert exposed[0] == "weave:expose" and len(exposed) == 2
    assert [line[0] for line in others] == [host1.run("docker inspect -f '{{slice .Id 0 12}}' aa")]

    assert (
        host1.run("weave detach 10.9.1.1/24 10.7.7.7/24 net:10.2.8.0/24 aa") == "10.9.1.1 10.7.7.7 10.2.8.1"
    )
    assert ps_addresses(host1, "aa") == ["10.9.2.1/24", f"{default}/24"]
    assert host1.run("weave detach aa") == default
    assert host1.run("weave detach 10.9.2.1/24 aa") == "10.9.2.1"
    assert host1.run("weave ps aa") == "" and host1.run("weave detach aa") == ""
    assert "ethwe" not in host1.run("docker exec aa ip link")
    until(lambda: not list_named(host2, "aa"), 30, "the names are gone")
    run_unattached(host1, "cc")
    assert host1.run("weave attach net:10.2.8.0/24 cc") == "10.2.8.1", "a detached address is free at once"

    # A container that Docker has put into the default subnet stays there with its only interface.
    address = start(host1, "docked")
    assert host1.run("weave attach docked") == address
    assert_refused(
        host1.sh("weave attach 10.2.3.200/24 docked"), f"that network, with {address}/24, and cannot have"
    )
    assert host1.run("docker exec docked ip -o link | grep -c ethwe") == "1"


def test_failed_attach_is_reported_and_rolled_back(launched_host: LabHost) -> None:
    host = launched_host
    run_unattached(host, "aa")
    host.run("weave attach 10.32.7.7/12 aa")
    assert_refused(host.sh("weave attach 10.32.7.7/12 net:10.99.0.0/24 aa"), "out of bounds")
    run_unattached(host, "thief")
    stolen = host.sh("weave attach 10.32.8.8/12 10.32.7.7/12 thief")
    assert stolen.status == 1 and "Unable to claim: address 10.32.7.7/12 is already owned by" in stolen.stderr
    assert "ethwe" not in host.run("docker exec thief ip link")
    assert ps_addresses(host, "aa") == ["10.32.7.7/12"]
    assert report(host)["IPAM"]["ActiveIPs"] == 1
    assert "vethwepl" not in host.run("ip -o link | grep -v 'master weave' || true")


def disturb_waiting_attach(host, command):
    """Run the command once `weave attach aa` waits for an address, and return the result of the attach."""

    def is_waiting():
        return bool(report(host)["IPAM"]["PendingAllocates"])

    def disturb():
        until(is_waiting, 60, "the attach waits for an address")
        host.run(command, timeout=120)

    until(lambda: not is_waiting(), 30, "no earlier request is left")
    # If the tests run as a shell's background job, SIGINT is ignored.
    attach = "echo $$ >/tmp/attach.pid; exec env --default-signal=INT weave attach aa"
    result, _ = at_once(lambda: host.sh(attach, timeout=180), disturb)
    return result


@pytest.mark.night
def test_concurrent_attach_and_rollback_on_interrupt_or_reset(host: LabHost) -> None:
    host.run("weave launch-router", timeout=120)
    run_unattached(host, "aa")
    host.run("for i in 1 2 3; do docker run -d --name c$i --init busybox sleep 1d; done")
    host.run(
        "for i in 1 2 3; do for j in 1 2 3 4; do"
        " weave attach 10.9.$j.$i/24 net:10.32.$j.0/24 c$i & done; done; wait",
        timeout=120,
    )
    for number in range(1, 4):
        assert len(ps_addresses(host, f"c{number}")) == 8
    assert report(host)["IPAM"]["ActiveIPs"] == 12, "those outside the range do not count"
    host.run("weave stop-router")
    # The router expects two more hosts, so it cannot allocate addresses yet.
    host.run("weave launch-router --init-peer-count=3 --ipalloc-range=10.40.0.0/16 --name=7a:00:00:00:00:99")
    ended = disturb_waiting_attach(host, "kill -INT $(cat /tmp/attach.pid)")
    message = "interrupted: changes were rolled back"
    assert (ended.status, ended.stdout, ended.stderr.strip()) == (130, "", message), ended
    assert host.run("weave ps aa") == ""
    for arguments in ("detach aa", "hide", "detach 10.9.1.1/24 c1"):
        host.run(f"weave {arguments}", timeout=10)
    ended = disturb_waiting_attach(host, "weave reset --force")
    assert (ended.status, ended.stdout) == (1, "") and "bug in weave" not in ended.stderr, ended
    assert "ethwe" not in host.run("docker exec aa ip link")
    assert host.run("ip -o link | grep -E ': (weave|vethw)' || true") == "", "no bridge or veth pair is left"


def test_a_rewritten_hosts_file_outlasts_dockers_next_change(launched_host: LabHost) -> None:
    host = launched_host
    run_unattached(host, "named", "-h aa.weave.local")
    extra = "--add-host=box=10.9.9.9 --add-host='six:[fd00::1]'"
    host.run(f"weave attach 10.9.1.1/24 10.9.2.1/24 --rewrite-hosts {extra} named")
    seen = host.run("docker exec named cat /etc/hosts")
    assert seen.splitlines()[:4] == [
        "# created by Weave - BEGIN",
        "# container hostname",
        "10.9.1.1    aa.weave.local aa",
        "10.9.2.1    aa.weave.local aa",
    ]
    assert "10.9.9.9     box" in seen.splitlines() and "127.0.0.1       localhost" in seen.splitlines()
    assert "fd00::1     six" in seen.splitlines()
    host.run("docker network create later && docker network connect later named")
    assert host.run("docker exec named cat /etc/hosts") == seen
    assert host.run("docker exec named cat /etc/hosts | tail -n1") == "# created by Weave - END"
