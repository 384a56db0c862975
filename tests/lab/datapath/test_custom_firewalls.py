"""Custom firewalls: the commands that doctor suggests unblock the network."""

import json

import pytest

from tests.lab.harness.hosts import AS_DOCKER_USER
from tests.lab.helpers.checks import until, wait_for_ping
from tests.lab.helpers.firewalls import firewalls_on, start_firewalld
from tests.lab.helpers.ipv6 import DNS
from tests.lab.helpers.operations import address, report, start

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
        iifname "docker*" accept
    }
}
"""
_CUT_OFF = "containers on this host cannot reach each other"


def launch_with_containers(host, peer=""):
    """Start the containers `one` and `two`, with the host's name as a suffix. Returns the launch's output."""
    output = host.run(f"weave launch {peer} 2>&1", timeout=300)
    for name in ("one", "two"):
        start(host, f"{name}-{host.name}", f"--net=weave {DNS}")
    return output


def find_fixes(host, prefix=""):
    """Return the fix for each of doctor's firewall findings that is not ok, by code."""
    findings = json.loads(host.sh(f"{prefix} weave doctor -o json", timeout=120).stdout)["data"]["findings"]
    return {
        finding["code"]: finding["mend"]
        for finding in findings
        if finding["code"].startswith("firewall.") and finding["verdict"] != "ok"
    }


def apply_fixes(host, peer, *codes):
    host.run(f"weave connect {peer.ip}")
    # Closed ports are only a note until the router finds a host missing or slow.
    stderr = until(lambda: host.sh("weave status connections").stderr, 60, "the status warns")
    fixes = find_fixes(host)
    assert set(fixes) == set(codes)
    assert all(peer.ip in command for command in fixes["firewall.policy"].partition("  #")[0].split("; "))
    for fix in fixes.values():
        assert fix in stderr
        host.run(fix)
    assert find_fixes(host) == {}
    wait_for_ping(host, f"one-{host.name}", f"two-{host.name}.weave.local")


def check_connection(first, second):
    until(lambda: "vxlan" in second.run("weave status connections"), 120, "the hosts are connected")
    assert first.sh("weave status connections").stderr == ""
    wait_for_ping(second, "one-host2", "one-host1.weave.local")


def check_wireguard_port_with_trusted_subnets(host):
    host.run("ufw allow 6783:6784/tcp; ufw allow 6783:6784/udp")
    host.run("weave stop-router && weave launch-router --password guess --trusted-subnets 10.0.0.0/8")
    fix = find_fixes(host)["firewall.policy"]
    assert "6785" in fix and "6784" not in fix
    host.run(fix)
    assert find_fixes(host) == {}


def check_own_nftables_rules(host, peer):
    # The chain `forward` sees the traffic between containers only while bridges are filtered.
    host.run("nft -f -", stdin=_NFTABLES)
    host.set_bridge_filter(True)
    assert _CUT_OFF in launch_with_containers(host, "$HOST1")
    host.set_bridge_filter(False)
    wait_for_ping(host, "one-host2", address(host, "two-host2"))
    # Without root, doctor uses the programs of the image.
    assert set(find_fixes(host, AS_DOCKER_USER)) == {"firewall.policy", "firewall.dns"}
    host.set_bridge_filter(True)
    apply_fixes(host, peer, "firewall.policy", "firewall.bridge", "firewall.dns")
    check_connection(peer, host)


def test_a_host_with_its_own_nftables_rules(two_hosts):
    first, second = two_hosts
    assert _CUT_OFF not in first.run("weave launch --proxy=false 2>&1", timeout=300)
    start(first, "one-host1", f"--net=weave {DNS}")
    with firewalls_on(second):
        check_own_nftables_rules(second, first)


@pytest.mark.night
def test_a_host_with_ufw_and_one_with_its_own_nftables_rules(two_hosts):
    first, second = two_hosts
    with firewalls_on(first, with_nft=False), firewalls_on(second):
        first.run("ufw --force enable")
        assert _CUT_OFF not in launch_with_containers(first)
        apply_fixes(first, second, "firewall.policy")
        check_own_nftables_rules(second, first)
        check_wireguard_port_with_trusted_subnets(first)


@pytest.mark.night
def test_a_host_with_firewalld(two_hosts):
    first, second = two_hosts
    with firewalls_on(first):
        first.stop_engine()  # firewalld starts first at boot, and removes existing rules
        start_firewalld(first)
        first.start_engine()
        assert _CUT_OFF not in launch_with_containers(first)
        apply_fixes(first, second, "firewall.policy")
        launch_with_containers(second, "$HOST1")
        check_connection(first, second)


@pytest.mark.night
def test_the_ports_of_an_encrypted_host_are_opened_to_all_but_let_nobody_join(two_hosts):
    host, stranger = two_hosts

    def follow(command):
        fix = find_fixes(host)["firewall.policy"]
        assert command in fix
        host.run(fix)
        stranger.run("weave connect --replace $HOST1")
        until(lambda: "password" in stranger.run("weave status connections"), 60, "the router refuses")
        assert len(report(host)["Router"]["Peers"]) == 1
        stranger.run("weave forget $HOST1")

    stranger.run("weave launch-router", timeout=300)
    with firewalls_on(host, with_nft=False):
        host.run("ufw --force enable && weave launch-router --password guess", timeout=300)
        follow("ufw allow 6783/tcp")
        host.run("ufw disable && umount /usr/sbin/nft")
        start_firewalld(host)
        follow("--add-port=6783/tcp")
