"""Custom firewalls: the commands that doctor suggests unblock the network."""

from __future__ import annotations

import json
from collections.abc import Callable, Mapping

import pytest

from tests.advice import covers
from tests.lab.checks import until, wait_for_ping
from tests.lab.firewalls import firewalls_on, start_firewalld
from tests.lab.hosts import AS_DOCKER_USER, LabHost

_NFTABLES = """
table inet filter {
    chain input {
        type filter hook input priority filter; policy drop;
        ct state established,related accept
        iif lo accept
        iifname docker0 tcp dport 22 accept
    }
    chain forward {
        type filter hook forward priority filter; policy drop;
        ct state established,related accept
    }
}
"""


def start_ufw(host: LabHost) -> None:
    host.run("ufw --force enable")


def start_firewalld_first(host: LabHost) -> None:
    """Start firewalld before Docker, as at boot, because it removes existing rules."""
    host.stop_engine()
    start_firewalld(host)
    host.start_engine()


def start_nftables(host: LabHost) -> None:
    host.run("nft -f -", stdin=_NFTABLES)


def run_container(host: LabHost, name: str) -> None:
    host.run(f"docker run -d --init --net=weave $(weave dns-args) --name {name} busybox sleep 1d")


def find_fixes(host: LabHost, prefix: str = "") -> Mapping[str, str]:
    """The fix for each of doctor's firewall findings that is not ok, by code."""
    findings = json.loads(host.sh(f"{prefix} weave doctor -o json").stdout)["data"]["findings"]
    return {
        finding["code"]: finding["mend"]
        for finding in findings
        if finding["code"].startswith("firewall.") and finding["verdict"] != "ok"
    }


@covers("firewall.bridge")
@pytest.mark.parametrize(
    ("start", "blocked"),
    [
        (start_ufw, {"firewall.policy"}),
        pytest.param(start_firewalld_first, {"firewall.policy"}, marks=pytest.mark.night),
        pytest.param(
            start_nftables, {"firewall.policy", "firewall.bridge", "firewall.dns"}, marks=pytest.mark.night
        ),
    ],
)
def test_doctors_commands_let_the_network_through(
    two_hosts: tuple[LabHost, LabHost], start: Callable[[LabHost], None], blocked: set[str]
) -> None:
    host1, host2 = two_hosts
    with firewalls_on(host1):
        start(host1)
        launched = host1.sh("weave launch", timeout=120)
        assert launched.status == 0
        assert ("containers on this host cannot reach each other" in launched.stderr) == (
            "firewall.bridge" in blocked
        )
        run_container(host1, "foo")
        run_container(host1, "bar")
        fixes = find_fixes(host1)
        assert set(fixes) == blocked
        if start is start_nftables:  # without root, doctor uses the programs of the image
            assert find_fixes(host1, AS_DOCKER_USER) == fixes
        stderr = host1.sh("weave status connections").stderr
        assert all(fix in stderr for fix in fixes.values())
        for fix in fixes.values():
            host1.run(fix)
        assert find_fixes(host1) == {}
        assert host1.sh("weave status connections").stderr == ""
        wait_for_ping(host1, "foo", "bar.weave.local")
        host2.run("weave launch $HOST1", timeout=120)
        run_container(host2, "far")
        until(lambda: "vxlan" in host2.run("weave status connections"), 60, "the hosts are connected")
        wait_for_ping(host2, "far", "foo.weave.local")
        if start is start_ufw:
            check_wireguard_port_with_trusted_subnets(host1)


def check_wireguard_port_with_trusted_subnets(host: LabHost) -> None:
    host.run("ufw allow 6783:6784/tcp; ufw allow 6783:6784/udp")
    host.run("weave stop-router && weave launch-router --password guess --trusted-subnets 10.0.0.0/8")
    fix = find_fixes(host)["firewall.policy"]
    assert "6785" in fix and "6784" not in fix
    host.run(fix)
    assert find_fixes(host) == {}
