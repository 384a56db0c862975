"""`weave launch --ephemeral`. In each test, the last host is the ephemeral one."""

from __future__ import annotations

import json
import re

import pytest

from tests.lab.harness.hosts import Lab, LabHost
from tests.lab.helpers.checks import until, wait_for_ping
from tests.lab.helpers.leftovers import owned
from tests.lab.helpers.operations import (
    address,
    list_problems,
    names,
    ps_addresses,
    report,
    start,
    wait_for_connections,
)
from weave_cli.diagnosis.host_states import Host, HostCondition, list_hosts

ThreeHosts = tuple[LabHost, LabHost, LabHost]

LEASE_S = 16
EPHEMERAL = f"--ephemeral={LEASE_S}s"
LAPSED = "this ephemeral host has lost contact with the majority"
PAGE = "curl -sf localhost:6784/overview"
RUN = "docker run --rm --net=weave busybox true"


def shares(host: LabHost) -> dict[str, str]:
    """The nickname of each ring entry's owner, by token."""
    return {entry["Token"]: entry["Nickname"] for entry in report(host)["IPAM"]["Entries"] or ()}


def leases(host: LabHost) -> list[int]:
    return [lease["Seconds"] for lease in report(host)["IPAM"].get("Leases", ())]


def _is_up(host: Host) -> bool:
    return host.state in (HostCondition.OK, HostCondition.SLOW)  # slow: encrypted without WireGuard


def assert_clean(host: LabHost, count: int) -> None:
    """Status, doctor and the web page show this many hosts, and no problem."""
    healthy = [True] * (count - 1)
    until(lambda: [_is_up(other) for other in list_hosts(report(host))] == healthy, 60, "all hosts are ok")
    assert "unreachable" not in host.run("weave status ipam")
    assert list_problems(host, "daemons", "containers", "connections.absent", "connections.state") == []
    page = json.loads(host.run(PAGE))
    page["notes"] = [note for note in page["notes"] if "in the last 24 h" not in note]  # past outages
    assert f"host{count}" in str(page) and f"host{count + 1}" not in str(page), page


@pytest.mark.acts("take an address from a container", "remove an ephemeral host", "rejoin after a removal")
@pytest.mark.refrains("take an address from a container", "remove an ephemeral host")
def test_an_ephemeral_host_is_removed_and_rejoins(lab: Lab, two_hosts: tuple[LabHost, LabHost]) -> None:
    host1, host2 = two_hosts
    host1.run("weave launch --encrypt", timeout=120)
    first = start(host1, "first", "--net=weave $(weave dns-args)")
    host2.run(f"weave launch --ephemeral=1h --join {host1.run('weave invite -q')}", timeout=120)
    until(lambda: host2.sh(RUN).status == 0, 60, "the host allocates")
    check_wait_for_majority(lab, host1, host2)

    start(host2, "attached", "")
    attached, exposed = host2.run("weave attach attached && weave expose").split()
    kept, lost = address(host2, "kept"), address(host2, "lost")
    host2.run(f"weave stop && weave launch {EPHEMERAL} $HOST1", timeout=120)
    until(lambda: leases(host1) == leases(host2) == [LEASE_S], 60, "both hosts know the short lease")
    until(lambda: kept in host1.run("weave dns-lookup kept"), 30, "the names are known")
    check_removal(lab, host1, host2)

    # It returns after three of its four addresses were given away.
    for number, taken in enumerate((lost, attached, exposed)):
        start(host1, f"heir{number}", f"--net=weave --ip {taken}")
    lab.heal(host2)
    until(lambda: host2.sh(RUN).status == 0, 120, "the host allocates again")
    until(lambda: address(host2, "lost") not in ("", lost), 60, "the container has a new address")
    until(lambda: not ps_addresses(host2, "attached"), 30, "the attached container is disconnected")
    until(lambda: exposed not in host2.run("ip address show weave"), 30, "the host is hidden")
    assert address(host2, "kept") == kept
    for name in ("kept", "lost"):
        wait_for_ping(host1, "first", f"{name}.weave.local", timeout=40)
    wait_for_ping(host2, "kept", lost)
    until(lambda: list_named(host1, host2).isdisjoint({lost, attached, exposed}), 30, "their names are gone")
    assert_clean(host2, 2)

    host2.run("weave relaunch --unset ephemeral", timeout=120)
    until(lambda: not any(map(leases, two_hosts)), 60, "the lease is withdrawn")
    wait_for_ping(host2, "kept", first)


def list_named(host: LabHost, origin: LabHost) -> set[str]:
    """The addresses in the DNS records that a host has from another one."""
    name = report(origin)["Router"]["Name"]
    return {entry["Address"] for entry in names(host) if entry["Origin"] == name}


def check_wait_for_majority(lab: Lab, permanent: LabHost, host: LabHost) -> None:
    """A router that starts without contact refuses containers, and stopped ones keep their addresses."""
    kept = start(host, "kept")
    host.run("docker stop -t 0 kept && docker create -ti --name lost --net=weave busybox")
    lab.cut(host)
    host.run("docker restart weave")
    until(lambda: report(host)["Ready"], 30, "the router is ready")
    for name in ("lost", "kept"):
        assert LAPSED in host.sh(f"docker start {name}").stderr
    assert any(LAPSED in problem for problem in list_problems(host))
    host.run("docker create --name fixed --net=weave --ip 10.32.0.9 busybox")
    until(lambda: host.run("docker logs weaveplugin 2>&1 | grep 'WARN.* 10.32.0.9 '"), 60, "it is refused")
    assert host.name in shares(permanent).values(), "its lease has not expired"

    lab.heal(host)
    until(lambda: host.run("docker start lost"), 90, "the host allocates again")
    host.run("docker start kept")
    assert address(host, "kept") == kept
    until(lambda: "10.32.0.9" in owned(host), 30, "the address from --ip is reserved")
    log = host.run("docker rm fixed && docker logs weaveplugin 2>&1")
    assert not re.search("already in use|no free addresses|does not get its last address", log)


def check_removal(lab: Lab, permanent: LabHost, host: LabHost) -> None:
    permanent.run(f"weave connect {host.ip}")
    lab.cut(host)
    until(lambda: host.name not in shares(permanent).values(), 120, "it is removed")
    assert LAPSED in host.sh(RUN).stderr
    until(lambda: not report(permanent)["Router"]["Targets"], 90, "it is no longer dialled")
    until(lambda: not leases(permanent) and not list_named(permanent, host), 90, "it is forgotten")
    assert_clean(permanent, 1)


@pytest.mark.night
def test_a_lost_interface_is_restored_after_a_relaunch(lab: Lab, two_hosts: tuple[LabHost, LabHost]) -> None:
    """The launch gets the address back before the plugin runs, so the router's records show nothing wrong."""
    host1, host2 = two_hosts
    host1.run("weave launch", timeout=120)
    first = start(host1, "first")
    host2.run("weave launch --ephemeral=10s $HOST1", timeout=120)
    until(lambda: host2.sh(RUN).status == 0, 60, "the host allocates")
    lost, fixed = start(host2, "lost"), start(host2, "fixed", "--net=weave --ip 10.40.9.9")
    host2.run("docker kill weaveplugin")
    lab.cut(host2)
    until(lambda: "host2" not in shares(host1).values(), 60, "it is removed")
    for number, taken in enumerate((lost, fixed)):
        start(host1, f"heir{number}", f"--net=weave --ip {taken}")
    lab.heal(host2)
    until(lambda: "vethwl" not in host2.run("ip link"), 120, "the interfaces are removed")
    host1.run("docker rm -f heir0 heir1")

    host2.run("weave stop && weave launch $HOST1", timeout=120)
    wait_for_ping(host2, "lost", first, timeout=40)
    until(lambda: host1.run("weave dns-lookup lost") == address(host2, "lost"), 30, "its name resolves")
    (problem,) = list_problems(host2, "containers")
    assert "container fixed has lost its interface on network weave" in problem
    host2.run("docker restart fixed")
    wait_for_ping(host1, "first", fixed)
    assert list_problems(host2, "containers") == []


@pytest.mark.night
def test_an_invited_ephemeral_host_reboots_stops_leaves_and_is_revoked(
    lab: Lab, three_hosts: ThreeHosts
) -> None:
    """The hosts have only IPv6 addresses."""
    host1, host2, host3 = three_hosts
    for host in three_hosts:
        lab.set_families(host, 6)
    host1.run("weave launch --encrypt", timeout=120)
    token = host1.run("weave invite -q --uses 2")
    host2.run(f"weave launch --join {token}", timeout=120)
    host3.run(f"weave launch {EPHEMERAL} --join {token}", timeout=120)
    wait_for_connections(host3, 2, timeout=60)
    first, before = start(host1, "first"), start(host3, "web", "--net=weave --restart=always")

    # After a reboot, a container waits for the others, and does not start with its former address.
    host3.power_off()
    until(lambda: "host3" not in shares(host1).values(), 60, "it is removed")
    until(lambda: not leases(host1), 90, "it is forgotten")
    assert_clean(host1, 2)
    start(host1, "heir", f"--net=weave --ip {before}")
    lab.partition([host1, host2], [host3])
    host3.boot()
    until(lambda: LAPSED in host3.run("docker inspect -f '{{.State.Error}}' web"), 90, "the start fails")
    lab.unblock()
    until(lambda: address(host3, "web") not in ("", before), 120, "the container has a new address")
    wait_for_ping(host3, "web", first)

    # `weave stop` for longer than the lease, then the default lease and `weave rmpeer`.
    kept = address(host3, "web")
    host3.run("weave stop")
    until(lambda: "host3" not in shares(host1).values(), 60, "it is removed")
    assert "WARNING" not in host3.run("weave launch --ephemeral $HOST1_IPV6 2>&1", timeout=120)
    wait_for_ping(host1, "first", kept)
    until(lambda: leases(host2) == [600], 30, "the lease has the default length")
    host3.run("weave stop")
    until(lambda: "it is ephemeral, and is removed in" in host2.run(PAGE), 30, "status announces the removal")
    assert not host2.run("weave rmpeer host3").startswith("0 ")
    until(lambda: not leases(host1) and "host3" not in shares(host1).values(), 30, "it is removed")

    host3.run(f"weave launch --ephemeral $HOST1_IPV6 && docker rm -f web && {RUN}", timeout=120)
    host1.run("weave connect $HOST3_IPV6")
    host3.run("weave reset", timeout=120)
    until(lambda: not report(host1)["Router"]["Targets"], 30, "it is no longer dialled")
    assert_clean(host1, 2)

    host3.run(f"weave launch --ephemeral --join {host1.run('weave invite -q')} && {RUN}", timeout=120)
    until(lambda: "host3" in shares(host1).values(), 30, "it has a share")
    host2.run("weave revoke host3")
    until(lambda: not leases(host1) and "host3" not in shares(host1).values(), 60, "it is removed at once")
