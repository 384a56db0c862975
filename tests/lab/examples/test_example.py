"""The original example, without encryption, and the resulting status output."""

from __future__ import annotations

import pytest

from tests.lab.checks import until, wait_for_ping
from tests.lab.hosts import LabHost
from tests.lab.operations import report, start

TwoHosts = tuple[LabHost, LabHost]


@pytest.mark.smoke
@pytest.mark.full
def test_containers_on_two_hosts_connect_by_name_and_status_agrees(two_hosts: TwoHosts) -> None:
    host1, host2 = two_hosts
    host1.run("weave launch", timeout=120)
    host1.run("docker run --net=weave -h foo.weave.local $(weave dns-args) -tdi --name first busybox")
    host2.run("weave launch $HOST1", timeout=120)
    # The name or the MAC address may still be propagating between the newly connected hosts.
    ping = "docker run --net=weave $(weave dns-args) --rm busybox ping -c1 -W2 -q foo"
    until(lambda: ", 0% packet loss" in host2.run(ping), 30, "foo responds")
    start(host2, "second", "--net=weave -h bar.weave.local $(weave dns-args)")
    wait_for_ping(host1, "first", "bar")

    def agrees() -> bool:
        for host, other in ((host1, host2), (host2, host1)):
            _check_connections(host, other, outbound=host is host2)
            _check_peers(host, other)
            _check_names(host)
            _check_ipam(host, other)
            _check_overview(host)
        return True

    # The addresses of the removed containers are released a moment later.
    until(agrees, 60, "all status pages agree")


def _check_connections(host: LabHost, other: LabHost, *, outbound: bool) -> None:
    arrow, address, state, overlay, peer, *attributes = host.run("weave status connections").split()
    assert (arrow, state, overlay) == ("->" if outbound else "<-", "established", "vxlan")
    assert address.startswith(f"{other.ip}:")
    assert peer.endswith(f"({other.name})")
    assert attributes == ["mtu=1450"]


def _check_peers(host: LabHost, other: LabHost) -> None:
    lines = host.run("weave status peers").splitlines()
    peers = [line for line in lines if not line.startswith(" ")]
    assert sorted(line.split("(")[1] for line in peers) == sorted((f"{host.name})", f"{other.name})"))
    links = [line for line in lines if line.startswith(" ")]
    assert [line.split()[-1] for line in links] == ["established", "established"]


def _check_names(host: LabHost) -> None:
    assert {"foo", "bar"} <= {line.split()[0] for line in host.run("weave status dns").splitlines()}
    assert host.run("weave dns-lookup foo") == host.run("weave dns-lookup foo.weave.local")


def _check_ipam(host: LabHost, other: LabHost) -> None:
    own, others = host.run("weave status ipam").splitlines()
    assert f"({host.name})" in own and own.endswith("(1 active)")
    assert f"({other.name})" in others and "active" not in others
    assert int(own.split()[1]) + int(others.split()[1]) == 2**20


def _check_overview(host: LabHost) -> None:
    status = report(host)
    assert {peer["NickName"] for peer in status["Router"]["Peers"]} == {"host1", "host2"}
    assert "IPAM" in status and "DNS" in status
    overview = dict(
        line.strip().split(": ", 1) for line in host.run("weave status").splitlines() if ": " in line
    )
    assert overview["Name"] == f"{status['Router']['Name']}({host.name})"
    assert overview["Peers"] == "2 (with 2 established connections)"
    assert overview["Connections"] == "1 (1 established)"
    assert overview["Status"] == "ready"
    assert overview["Range"] == status["IPAM"]["Range"] == "10.32.0.0/12"
    assert overview["DefaultSubnet"] == status["IPAM"]["DefaultSubnet"]
    assert overview["Domain"] == status["DNS"]["Domain"] == "weave.local."
