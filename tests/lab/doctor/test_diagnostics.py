"""`weave doctor` and `weave connectivity test` on a healthy, a broken and a repaired network."""

from __future__ import annotations

import json
import signal
from typing import Any

import pytest

from tests.lab.hosts import LabHost

pytestmark = pytest.mark.lab

_OK = 0
_FAILED = 11
_SOCKET = "/run/docker/plugins/weave.sock"


def findings(host: LabHost) -> dict[str, str]:
    """The suggested fix for each of doctor's failures, by code."""
    document = json.loads(host.sh("weave doctor -o json").stdout)
    rows: list[dict[str, str]] = document["data"]["findings"]
    return {finding["code"]: finding["mend"] for finding in rows if finding["verdict"] == "failure"}


def connectivity_test(host: LabHost, *, status: int) -> list[dict[str, Any]]:
    result = host.sh("weave connectivity test --hosts -o json")
    assert result.status == status, result.stdout
    targets: list[dict[str, Any]] = json.loads(result.stdout)["data"]["targets"]
    return targets


def legs(targets: list[dict[str, Any]]) -> list[tuple[str, str]]:
    """Hosts (empty: this one), each with the leg on which packets get lost."""
    return [(target["host"], target["loss"]["leg"]) for target in targets if target["loss"] is not None]


def _wait_until_healthy(host: LabHost) -> None:
    """Wait until doctor passes; on timeout, fail with its output."""
    result = host.sh("weave doctor --wait 60s", timeout=120)
    assert result.status == _OK, result


def test_failures_are_detected_and_the_suggested_fixes_work(two_hosts: tuple[LabHost, LabHost]) -> None:
    host1, host2 = two_hosts
    host1.run("weave setup && weave doctor", timeout=300)
    host1.run("weave launch")
    host2.run("weave launch $HOST1")
    host2.run("weave prime")
    _wait_until_healthy(host1)
    for command, is_listed in (("doctor", False), ("doctor --verbose", True), ("doctor | cat", True)):
        with host1.terminal(f"weave {command}") as terminal:
            assert ("veth is supported" in terminal.wait_for("leftovers")) == is_listed
    blind = host1.sh("DOCKER_HOST=unix:///run/nowhere.sock weave doctor").stdout
    assert blind.count("FAILURE") == 1 and "kill" not in blind, blind

    targets = connectivity_test(host1, status=_OK)
    assert [target["host"] for target in targets] == ["", "host2"]
    assert all(len(target["probes"]) == 6 for target in targets)

    # A rule ahead of weave's, in a table that the router does not manage.
    drop = "iptables -t mangle {} FORWARD -i weave -o weave -j DROP"
    host2.run(drop.format("-I"))
    assert legs(connectivity_test(host1, status=_FAILED)) == [("host2", "peer-bridge")]
    assert ("", "container-bridge") in legs(connectivity_test(host2, status=_FAILED))
    host2.run(drop.format("-D"))

    # Docker's own DNS server asks weaveDNS for the name of a container on this host, too.
    drop = "iptables -t mangle {} INPUT -p udp --dport 53 -j DROP"
    host1.run(drop.format("-I"))
    assert legs(connectivity_test(host1, status=_FAILED)) == [("", "dns"), ("host2", "dns")]
    host1.run(drop.format("-D"))

    host1.run("iptables -I INPUT -p udp --dport 6784 -j DROP")
    fixes = findings(host1)
    host1.run(fixes["firewall.ports"])
    assert findings(host1) == {}

    host1.run("docker kill weaveplugin")
    assert ("", "plugin") in legs(connectivity_test(host1, status=_FAILED))
    assert {"plugin.networks", "daemons.plugin"} <= findings(host1).keys()
    # Weave's plugin leaves no stale socket for Docker to wait on, but other plugins do.
    host1.run(
        f"rm {_SOCKET} && python3 -c 'import socket; socket.socket(socket.AF_UNIX).bind(\"{_SOCKET}\")'"
    )
    host1.run(findings(host1)["plugin.socket"])
    _wait_until_healthy(host1)
    connectivity_test(host1, status=_OK)


def test_lost_replies_on_a_created_network_are_detected(two_hosts: tuple[LabHost, LabHost]) -> None:
    host1, host2 = two_hosts
    host1.run("weave launch --ipv6")
    host2.run("weave launch --ipv6 --wait $HOST1")
    host1.run("weave network create --ipv6 --internal shop")
    targets = connectivity_test(host1, status=_OK)
    assert [target["host"] for target in targets if target["network"] == "shop"] == ["host2", "host2"]

    drop = (
        "iptables -t mangle {0} FORWARD -i weavebr-+ -p icmp --icmp-type echo-reply {1}"
        " && ip6tables -t mangle {0} FORWARD -i weavebr-+ -p icmpv6 --icmpv6-type echo-reply {1}"
    )
    from_containers = "-m physdev --physdev-in vethwl+ -j DROP"
    host1.run(drop.format("-I", from_containers))
    failed = [target for target in connectivity_test(host1, status=_FAILED) if target["loss"]]
    host1.run(drop.format("-D", from_containers))
    assert [(target["network"], target["probes"][0]["detail"]) for target in failed] == [
        ("shop", "20 of 20 pings lost")
    ] * 2
    host1.run("weave network rm shop")


@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGKILL])
def test_interrupted_connectivity_test_leaves_no_containers(
    launched_host: LabHost, number: signal.Signals
) -> None:
    host = launched_host
    host.run(
        "python3 -c '"
        "import signal, subprocess, sys; "
        'p = subprocess.Popen(["weave", "connectivity", "test"]); '
        'e = subprocess.Popen(["docker", "events", "--filter", "event=start"], stdout=subprocess.PIPE); '
        f"e.stdout.readline(); e.kill(); p.send_signal({int(number)}); p.wait()'"
    )
    if number is signal.SIGKILL:
        assert "weave-test-" in host.run("docker ps --format '{{.Names}}'")
        assert host.sh("weave connectivity test").status == _OK
    assert "weave-test-" not in host.run("docker ps -a --format '{{.Names}}'")
