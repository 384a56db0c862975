"""What two hosts report while the README's first example runs, which has no encryption."""

from __future__ import annotations

from tests.lab.harness.hosts import LabHost
from tests.lab.helpers.checks import until, wait_for_ping
from tests.lab.helpers.operations import report, start


def check_names_and_status(host1: LabHost, host2: LabHost) -> None:
    """Call while each host runs the example's container. Adds a second one on host2 for the checks."""
    start(host2, "second", "--net=weave -h bar.weave.local $(weave dns-args)")
    wait_for_ping(host1, host1.run("docker ps -q --filter network=weave").strip(), "bar")

    def agrees() -> bool:
        for host, other in ((host1, host2), (host2, host1)):
            _check_connections(host, other, outbound=host is host2)
            _check_peers(host, other)
            _check_names(host)
            _check_ipam(host, other, active=1 if host is host1 else 2)
            _check_overview(host)
        return True

    until(agrees, 60, "all status pages agree")
    host2.run("docker rm -f second")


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


def _check_ipam(host: LabHost, other: LabHost, *, active: int) -> None:
    own, others = host.run("weave status ipam").splitlines()
    assert f"({host.name})" in own and own.endswith(f"({active} active)")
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
