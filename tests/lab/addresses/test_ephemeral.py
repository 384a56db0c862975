"""`weave launch --ephemeral` on three hosts, of which the third is ephemeral."""

from __future__ import annotations

import json

import pytest

from tests.lab.checks import assert_refused, until, wait_for_ping
from tests.lab.hosts import Lab, LabHost
from tests.lab.leftovers import owned
from tests.lab.operations import (
    address,
    at_once,
    list_problems,
    names,
    ps_addresses,
    report,
    start,
    wait_for_connections,
)
from weave_cli.router_api.report.host_states import Host, HostState, list_hosts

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


def is_away_for(host: LabHost, other: LabHost, seconds: int) -> bool:
    router = report(host)["Router"]
    away = [(peer["NickName"], peer["Seconds"]) for peer in router.get("SilentPeers", ())]
    away += [(peer["NickName"], peer["Seconds"]) for peer in router.get("UnreachablePeers", ())]
    return any(name == other.name and away_s > seconds for name, away_s in away)


def _is_up(host: Host) -> bool:
    return host.state in (HostState.OK, HostState.SLOW)  # slow: encrypted without WireGuard


def assert_clean(host: LabHost, count: int) -> None:
    """Status, doctor and the web page show this many hosts, and no problem."""
    healthy = [True] * (count - 1)
    until(lambda: [_is_up(other) for other in list_hosts(report(host))] == healthy, 60, "all hosts are ok")
    assert "unreachable" not in host.run("weave status ipam")
    assert list_problems(host, "daemons", "containers", "connections.absent", "connections.state") == []
    page = json.loads(host.run(PAGE))
    page["notes"] = [note for note in page["notes"] if "in the last 24 h" not in note]  # past outages
    assert ("host3" in str(page)) == (count == 3), page


@pytest.mark.timeout(600)
@pytest.mark.parametrize("family", [4, pytest.param(6, marks=pytest.mark.night)])
@pytest.mark.refrains("take an address from a container")
def test_an_ephemeral_host_is_removed_by_the_majority_and_rejoins(
    lab: Lab, three_hosts: ThreeHosts, family: int
) -> None:
    host1, host2, host3 = three_hosts
    options, suffix = ("--ipv6", "_IPV6") if family == 6 else ("", "")
    for host in three_hosts if family == 6 else ():
        lab.set_families(host, 6)
    assert_refused(host3.sh("weave launch --ephemeral=2s"), "Use a value from 10s to 168h")
    host1.run(f"weave launch {options}", timeout=120)
    first = start(host1, "first", "--net=weave $(weave dns-args)")
    # The ephemeral host has no target, and the second host no container.
    at_once(
        lambda: host2.run(f"weave launch {options} $HOST1{suffix} $HOST3{suffix}", timeout=120),
        lambda: host3.run(f"weave launch {options} {EPHEMERAL} --ipalloc-init observer", timeout=120),
    )
    wait_for_connections(host3, 2, timeout=60)
    kept, lost = start(host3, "kept"), start(host3, "lost")
    start(host3, "attached", "")
    attached = host3.run("weave attach attached").split()[0]
    exposed = host3.run("weave expose").split()[0]
    until(lambda: {*shares(host1).values()} == {"host1", "host2", "host3"}, 30, "all hosts have a share")
    until(lambda: kept in host1.run("weave dns-lookup kept"), 30, "the names are known")
    name3 = report(host3)["Router"]["Name"]
    tokens = {token for token, owner in shares(host1).items() if owner == "host3"}
    assert [leases(host) for host in three_hosts] == [[LEASE_S]] * 3

    # No side has a majority.
    lab.partition([host1], [host2], [host3])
    until(lambda: report(host3)["IPAM"].get("HasLapsed"), 30, "the lease has lapsed")
    assert LAPSED in host3.sh(RUN).stderr
    assert any(LAPSED in problem for problem in list_problems(host3))
    until(lambda: is_away_for(host1, host3, LEASE_S + 6), 60, "the lease has expired")
    assert all("host3" in shares(host).values() for host in (host1, host2))
    assert "not removed until a majority of hosts is reachable" in host1.run(PAGE)

    lab.cut(host3)
    lab.unblock()
    until(lambda: "host3" not in {*shares(host1).values(), *shares(host2).values()}, 120, "it is removed")
    assert len({shares(host)[token] for host in (host1, host2) for token in tokens}) == 1
    until(lambda: len(report(host2)["Router"]["Targets"] or ()) == 1, 90, "it is no longer dialled")
    for host in (host1, host2):
        until(lambda host=host: not leases(host), 90, "it is forgotten")  # type: ignore[misc]
        assert name3 not in {entry["Origin"] for entry in names(host)}
    at_once(lambda: assert_clean(host1, 2), lambda: assert_clean(host2, 2))

    # It returns after three of its four addresses were given away.
    for number, taken in enumerate((lost, attached, exposed)):
        start(host2, f"heir{number}", f"--net=weave --ip {taken}")
    lab.heal(host3)
    until(lambda: host3.sh(RUN).status == 0, 120, "the host allocates again")
    until(lambda: address(host3, "lost") not in ("", lost), 30, "the container has a new address")
    until(lambda: not ps_addresses(host3, "attached"), 30, "the attached container is disconnected")
    until(lambda: exposed not in host3.run("ip address show weave"), 30, "the host is hidden")
    assert address(host3, "kept") == kept
    for name in ("kept", "lost"):
        wait_for_ping(host1, "first", f"{name}.weave.local", timeout=40)
    wait_for_ping(host3, "kept", lost)
    assert not {lost, attached, exposed} & {e["Address"] for e in names(host1) if e["Origin"] == name3}
    assert_clean(host3, 3)

    # A launch without the option makes it permanent.
    host3.run(f"weave stop && weave launch {options} $HOST1{suffix}", timeout=120)
    until(lambda: not any(map(leases, three_hosts)), 60, "the lease is withdrawn")
    wait_for_ping(host3, "kept", first)


@pytest.mark.night
@pytest.mark.timeout(600)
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
@pytest.mark.timeout(600)
@pytest.mark.parametrize("family", [4, 6])
def test_an_invited_ephemeral_host_reboots_stops_leaves_and_is_revoked(
    lab: Lab, three_hosts: ThreeHosts, family: int
) -> None:
    host1, host2, host3 = three_hosts
    suffix = "_IPV6" if family == 6 else ""
    for host in three_hosts:
        lab.set_families(host, family)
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
    assert "WARNING" not in host3.run(f"weave launch --ephemeral $HOST1{suffix} 2>&1", timeout=120)
    wait_for_ping(host1, "first", kept)
    until(lambda: leases(host2) == [600], 30, "the lease has the default length")
    host3.run("weave stop")
    until(
        lambda: "is removed in 10 min" in host2.run(PAGE),
        30,
        "status announces the removal",
    )
    assert not host2.run("weave rmpeer host3").startswith("0 ")
    until(lambda: not leases(host1) and "host3" not in shares(host1).values(), 30, "it is removed")

    host3.run(f"weave launch --ephemeral $HOST1{suffix} && docker rm -f web && {RUN}", timeout=120)
    host1.run(f"weave connect $HOST3{suffix}")
    host3.run("weave reset", timeout=120)
    until(lambda: not report(host1)["Router"]["Targets"], 30, "it is no longer dialled")
    assert_clean(host1, 2)

    host3.run(f"weave launch --ephemeral --join {host1.run('weave invite -q')} && {RUN}", timeout=120)
    until(lambda: "host3" in shares(host1).values(), 30, "it has a share")
    host2.run("weave revoke host3")
    until(lambda: not leases(host1) and "host3" not in shares(host1).values(), 60, "it is removed at once")


def test_waiting_for_the_majority_does_not_release_kept_addresses(
    lab: Lab, two_hosts: tuple[LabHost, LabHost]
) -> None:
    """Requests wait for some seconds after the router's start, before it refuses them."""
    host1, host2 = two_hosts
    host1.run(f"weave launch && {RUN}", timeout=120)
    host2.run("weave launch --ephemeral=1h $HOST1", timeout=120)
    kept = start(host2, "stopped")
    host2.run("docker stop -t 0 stopped && docker create -ti --name new --net=weave busybox")
    lab.cut(host2)
    host2.run("docker restart weave")
    until(lambda: host2.run("curl -sf localhost:6784/status"), 30, "the router is ready")
    assert LAPSED in host2.sh("docker start new").stderr
    assert LAPSED in host2.sh("docker start stopped").stderr
    host2.run("docker create --net=weave --ip 10.32.0.9 busybox")
    until(lambda: host2.run("docker logs weaveplugin 2>&1 | grep 'WARN.* 10.32.0.9 '"), 60, "it is refused")

    lab.heal(host2)
    until(lambda: host2.run("docker start new"), 90, "the host allocates again")
    host2.run("docker start stopped")
    assert address(host2, "stopped") == kept
    until(lambda: "10.32.0.9" in owned(host2), 30, "the address from --ip is reserved")
    log = host2.run("docker logs weaveplugin 2>&1")
    assert "already in use" not in log
    assert "no free addresses" not in log
    assert "does not get its last address" not in log
