"""Peers specified by name: names that change, and the same list on all hosts."""

from __future__ import annotations

import json
from collections.abc import Iterator

import pytest

from tests.lab.harness.hosts import LabHost
from tests.lab.helpers.checks import until
from tests.lab.helpers.operations import at_once, connections, start, wait_for_connections

_ALL = "host1 host2 host3"


@pytest.fixture
def named(three_hosts: tuple[LabHost, LabHost, LabHost]) -> Iterator[tuple[LabHost, LabHost, LabHost]]:
    """Hosts that resolve each other by name, and themselves to 127.0.1.1 as on Debian."""
    for host in three_hosts:
        host.run("cp /etc/hosts /etc/hosts.before")
        known = {f"host{other.number}": other.ip for other in three_hosts} | {
            f"host{host.number}": "127.0.1.1"
        }
        lines = "".join(f"{address} {name}\\n" for name, address in known.items())
        host.run(f"printf '127.0.0.1 localhost\\n{lines}' >/etc/hosts")
    yield three_hosts
    for host in three_hosts:
        host.run("mv /etc/hosts.before /etc/hosts")


@pytest.mark.night
def test_all_hosts_can_use_the_same_peer_list(named: tuple[LabHost, LabHost, LabHost]) -> None:
    host1, host2, host3 = named
    host1.run("weave launch --wait=20s host1", timeout=120)
    assert start(host1, "alone"), "a host whose only peer is itself"
    host1.run("docker rm -f alone && weave reset --force")
    # Two of three are enough to agree on addresses.
    at_once(*(lambda host=host: host.run(f"weave launch {_ALL}", timeout=120) for host in (host1, host2)))
    assert all(at_once(lambda: start(host1, "c1"), lambda: start(host2, "c2")))
    host3.run(f"weave launch --wait=30s {_ALL}", timeout=120)
    for host in named:
        assert host.run("weave status targets").split() == _ALL.split()
        findings = json.loads(host.sh("weave doctor -o json").stdout)["data"]["findings"]
        verdicts = [finding["verdict"] for finding in findings if finding["code"] == "connections.state"]
        assert verdicts == ["ok"] * 3, findings


@pytest.mark.night
def test_peer_name_can_resolve_to_a_new_address(named: tuple[LabHost, LabHost, LabHost]) -> None:
    host1, host2, _ = named
    host2.run("weave launch-router --no-discovery", timeout=120)
    host1.run("echo $HOST9 peer >>/etc/hosts; weave launch --no-discovery peer", timeout=120)
    until(
        lambda: [line for line in connections(host1) if line["State"] == "failed"], 20, "the connection fails"
    )
    host1.run("sed -i '/ peer$/d' /etc/hosts; echo $HOST2 peer >>/etc/hosts")
    wait_for_connections(host1, 1, timeout=20)
    until(lambda: len(connections(host1)) == 1, 15, "the old address is forgotten")  # it may be being dialled
    # At a boot the name may be known late.
    host1.run("sed -i '/ peer$/d' /etc/hosts")
    host1.power_off()
    host1.boot()
    until(lambda: host1.run("weave status targets") == "peer", 60, "the target is kept by name")
    host1.run("echo $HOST2 peer >>/etc/hosts")
    wait_for_connections(host1, 1, timeout=30)
    host1.run("weave forget peer")
    assert host1.run("weave status targets") == ""
