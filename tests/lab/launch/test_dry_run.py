"""`--dry-run` changes nothing and lists exactly what the real command removes."""

from __future__ import annotations

import re
from dataclasses import dataclass

import pytest

from tests.lab.harness.hosts import LabHost

TwoHosts = tuple[LabHost, LabHost]


@dataclass(frozen=True)
class _State:
    """The resources on a host, by kind."""

    container: frozenset[str]
    network: frozenset[str]
    volume: frozenset[str]
    device: frozenset[str]
    chain: frozenset[str]
    socket: frozenset[str]
    rule: frozenset[str]
    name: frozenset[str]
    target: frozenset[str]
    address: frozenset[str]


def _lines(host: LabHost, command: str) -> frozenset[str]:
    return frozenset(host.sh(command).stdout.splitlines())


def _snapshot(host: LabHost) -> _State:
    tables = ("filter", "nat", "raw")
    rules = {f"{table} {line}" for table in tables for line in _lines(host, f"iptables -t {table} -S")}
    return _State(
        container=_lines(host, "docker ps -a --format '{{.Names}}'"),
        network=_lines(host, "docker network ls --format '{{.Name}}'"),
        volume=_lines(host, "docker volume ls -q"),
        # Without the devices that Docker manages for the containers' outbound traffic.
        device=_lines(host, "ls /sys/class/net | grep -vE '^(veth[0-9a-f]{7}|docker_gwbridge)$'"),
        chain=frozenset(rule.replace(" -N ", "/") for rule in rules if " -N WEAVE" in rule),
        socket=_lines(host, "ls -d /run/docker/plugins/*"),
        rule=frozenset(rule for rule in rules if " -A WEAVE" in rule),
        name=_lines(host, "weave status dns"),
        target=_lines(host, "weave status targets"),
        address=_lines(host, "weave ps weave:expose; weave ps box"),
    )


def _gone(before: _State, after: _State, *kinds: str) -> set[str]:
    return {f"{kind} {name}" for kind in kinds for name in getattr(before, kind) - getattr(after, kind)}


def _listed(host: LabHost, command: str, *kinds: str) -> set[str]:
    """What the dry run would remove of these kinds. Asserts that it changed nothing."""
    before = _snapshot(host)
    result = host.sh(f"weave {command} --dry-run")
    assert result.status == 0 and "Nothing was done: this was a dry run." in result.stderr
    assert _snapshot(host) == before
    removals = [line.split(" ", 2) for line in result.stdout.splitlines()]
    return {f"{kind} {name}" for act, kind, name in removals if act == "remove" and kind in kinds}


@pytest.mark.night
def test_dry_run_lists_what_the_command_removes(two_hosts: TwoHosts) -> None:
    host1, host2 = two_hosts
    host1.run("weave launch", timeout=120)
    host2.run("weave launch --wait $HOST1", timeout=120)
    host2.run("docker run -tdi --net weave --name web -h web.weave.local busybox")
    host2.run(
        "docker run -tdi --name box -h box.weave.local busybox && weave attach 10.9.1.1/24 net:default box"
    )
    host2.run("weave expose 10.9.1.254/24 -h gate.weave.local")

    # Peers, names and addresses
    refused = host1.sh("weave rmpeer host2 --dry-run")
    assert refused.status == 1 and "host2 is in the mesh" in refused.stderr
    assert host2.run("weave forget $HOST1 nobody --dry-run") == f"forget target {host1.ip}"
    output = host2.run("weave detach 10.9.1.1/24 10.7.7.7/24 box --dry-run")
    assert output.splitlines() == [
        "remove address 10.9.1.1/24 from container box",
        "remove name box.weave.local. of 10.9.1.1",
        "release address 10.9.1.1",
    ]
    assert host2.run("weave detach 10.9.1.1/24 10.7.7.7/24 box") == "10.9.1.1 10.7.7.7"
    assert host2.run("weave detach 10.9.1.1/24 box --dry-run") == ""
    assert "remove interface ethwe of container box" in host2.run("weave detach box --dry-run")

    listed = _listed(host2, "hide 10.9.1.254/24", "rule", "address", "name")
    before = _snapshot(host2)
    host2.run("weave hide 10.9.1.254/24")
    after = _snapshot(host2)
    assert "address 10.9.1.254/24 from weave" in listed and "name gate.weave.local. of 10.9.1.254" in listed
    rules = {
        re.sub(r"^rule (.*) from chain (\S+)$", r"\2 \1", line) for line in listed if line.startswith("rule ")
    }
    assert rules == {rule.partition(" -A ")[2] for rule in before.rule - after.rule} != set()

    # Resources on the host
    kinds = ("container", "network", "volume", "device", "chain", "socket")
    for command in ("stop-router", "stop-plugin"):
        listed = _listed(host2, command, *kinds)
        before = _snapshot(host2)
        host2.run(f"weave {command}", timeout=120)
        assert listed == _gone(before, _snapshot(host2), *kinds) != set()
    host2.run("weave launch --wait $HOST1", timeout=120)
    refused = host2.sh("weave reset --dry-run")
    assert refused.status == 1 and "  network weave: web\n" in refused.stderr
    assert "cut off container web from network weave" in host2.run("weave reset --dry-run --force")
    host2.run("docker rm -f web")
    output = host2.run("weave reset --dry-run")
    assert re.search(r"^hand over \d+ addresses to another host$", output, re.M)
    listed = _listed(host2, "reset", *kinds)
    before = _snapshot(host2)
    host2.run("weave reset", timeout=120)
    assert listed == _gone(before, _snapshot(host2), *kinds)
    assert {"container weave", "network weave", "volume weavedb", "device weave", "chain nat/WEAVE"} <= listed
