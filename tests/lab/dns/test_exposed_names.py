"""Names on exposed hosts, beside real dnsmasq, systemd-resolved and Avahi."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from tests.advice import decided
from tests.lab.dns.probes import assert_relaunch_loses_no_query, list_findings
from tests.lab.harness.hosts import LabHost
from tests.lab.helpers.checks import until
from tests.lab.helpers.daemons import AVAHI, SYSTEMCTL, install_daemons, start_avahi, start_resolved
from tests.lab.helpers.operations import connections, wait_for_connections
from tests.lab.programs.dns_client import a, ask

_NAME = "db.shop.weave.local"
_ADDRESS = "10.48.0.7"
_RESTART_DNSMASQ = f"{SYSTEMCTL} systemctl restart dnsmasq"


@pytest.fixture
def hosts(two_hosts: tuple[LabHost, LabHost]) -> Iterator[tuple[LabHost, LabHost]]:
    for host in two_hosts:
        install_daemons(host)
    yield two_hosts
    for host in two_hosts:
        host.replace()


def look_up(host: LabHost, name: str) -> str:
    return host.sh(f"getent ahostsv4 {name}").stdout.partition(" ")[0]


@pytest.mark.night
def test_host_resolves_names_through_dnsmasq_and_a_relaunch(hosts: tuple[LabHost, LabHost]) -> None:
    one, two = hosts
    start_resolved(one)
    one.run("weave launch && weave network create --subnet 10.48.0.0/24 shop", timeout=180)
    two.run("weave launch $HOST1", timeout=180)
    until(lambda: two.run("docker network inspect shop"), 30, "host 2 has the network")
    two.run(f"docker run -d --init --name db --net shop --ip {_ADDRESS} busybox sleep 1d")

    one.run("echo nameserver 127.0.0.1 >/etc/resolv.conf; echo stop-dns-rebind >/etc/dnsmasq.d/own.conf")
    one.run("sed -i 's/^hosts:.*/hosts: files dns/' /etc/nsswitch.conf")
    assert "in use" in one.sh(_RESTART_DNSMASQ).stderr
    exposed = one.sh("weave expose --network shop")
    server = exposed.stdout.strip()
    one.run("cat >/etc/dnsmasq.d/weave.conf", stdin=exposed.stderr.partition("restart dnsmasq:\n")[2])
    one.run(_RESTART_DNSMASQ)
    until(lambda: look_up(one, _NAME) == _ADDRESS, 20, "the printed lines work")

    one.run(f"sed -i /rebind-domain-ok/d /etc/dnsmasq.d/weave.conf; {_RESTART_DNSMASQ}")
    assert not look_up(one, _NAME)
    (finding,) = list_findings(one, "expose.names")
    assert finding["verdict"] == "warning", finding
    one.run(f"{SYSTEMCTL} {decided(finding['mend'])}")
    assert look_up(one, _NAME) == _ADDRESS
    assert [finding["verdict"] for finding in list_findings(one, "expose.names")] == ["ok"]

    one.run("echo nameserver 127.0.0.53 >/etc/resolv.conf")
    assert_relaunch_loses_no_query(one, server, _NAME)
    assert look_up(one, _NAME) == _ADDRESS
    assert ask(one, a(_NAME, "tcp"), a("example.com", "tcp"), server=server) == [
        ("NOERROR", [_ADDRESS]),
        ("REFUSED", []),
    ]
    # Docker's default profile would keep the plugin from registering with resolved.
    assert "apparmor=unconfined" in one.run("docker inspect -f '{{.HostConfig.SecurityOpt}}' weaveplugin")


@pytest.mark.night
def test_launch_names_the_settings_for_a_stock_dnsmasq(hosts: tuple[LabHost, LabHost]) -> None:
    host = hosts[0]
    host.run(_RESTART_DNSMASQ)
    refusal = host.sh("weave launch-router", timeout=180)
    assert "bind-interfaces and listen-address=127.0.0.1" in refusal.stderr, refusal
    assert "bind-interfaces" in list_findings(host, "ports.udp-weavedns")[0]["mend"]
    host.run("cat >/etc/dnsmasq.d/weave.conf", stdin="bind-interfaces\nlisten-address=127.0.0.1\n")
    host.run(f"{_RESTART_DNSMASQ} && weave launch-router", timeout=180)


@pytest.mark.night
def test_wildcard_listener_takes_over_from_an_exposed_address(host: LabHost) -> None:
    host.run("weave launch-router", timeout=180)
    address = host.run("weave expose --dns -h gate.weave.local")
    for options in ("--dns-listen-address 0.0.0.0:53", "--unset dns-listen-address"):
        host.run(f"weave relaunch --force {options}", timeout=180)
        assert ask(host, a("gate.weave.local"), server=address) == [("NOERROR", [address])]


@pytest.mark.night
def test_peer_is_found_on_the_lan_if_avahi_has_its_overlay_address(hosts: tuple[LabHost, LabHost]) -> None:
    one, two = hosts
    for host in hosts:
        start_avahi(host)
    one.run("weave launch-router", timeout=180)
    overlay = one.run("weave expose")
    until(lambda: look_up(two, "host1.local") == one.ip, 60, "Avahi resolves the name")
    two.run("weave launch-router --no-discovery host1.local && weave expose", timeout=180)

    # Make sure that the response through the overlay is the one in Avahi's cache.
    block = "INPUT -i eth0 -p udp --dport 5353 -j DROP"
    two.run(f"iptables -I {block} && {AVAHI} --kill && {AVAHI}")
    until(lambda: look_up(two, "host1.local") == overlay, 60, "Avahi has the overlay address")
    refusal = two.sh("weave connect host1.local")
    assert refusal.status != 0 and "deny-interfaces=weave" in refusal.stderr, refusal
    two.run(f"iptables -D {block}")
    assert look_up(two, "host1.local") == overlay

    two.run("docker restart weave")
    wait_for_connections(two, 1, timeout=30)
    assert [entry["Address"] for entry in connections(two)] == [f"{one.ip}:6783"]

    # The rule that closes the mesh ports on the bridge is no firewall problem.
    one.run("weave stop")
    two.run(f"weave connect --replace {overlay}")
    assert not [finding for finding in list_findings(two, "firewall.po") if finding["verdict"] != "ok"]
