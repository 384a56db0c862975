"""Containers without a route to Docker's bridge use weaveDNS inside their isolated network."""

from __future__ import annotations

import socket
from collections.abc import Iterator

import dns.flags
import dns.message
import dns.query
import pytest

from tests.kernel.harness.namespaces import call_in
from tests.lab.dns.probes import assert_relaunch_loses_no_query, list_findings
from tests.lab.harness.hosts import LabHost
from tests.lab.helpers.checks import until
from tests.lab.helpers.daemons import SYSTEMCTL, install_daemons
from tests.lab.helpers.lookups import look_up, wait_for_answer
from tests.lab.helpers.queries import find_pid

_SERVER = "10.48.0.0"
_DB = "10.48.0.77"
_LARGE = {f"192.0.2.{number}" for number in range(1, 201)}
_UPSTREAM = (
    "bind-interfaces",
    "listen-address=127.0.0.1",
    "edns-packet-max=4096",
    "host-record=www.example.com,192.0.2.9",
    *(f"host-record=large.example.com,{address}" for address in _LARGE),
)
#: By container: what happens in its namespace, and what doctor calls it.
_CASES = {
    "dind": (
        "ip link add docker0 up type bridge && ip address add 172.17.0.1/16 dev docker0",
        "Docker in Docker",
    ),
    "vpn": (
        "ip tuntap add tun0 mode tun && ip link set tun0 up && ip address add 10.8.0.2/24 dev tun0"
        " && ip route add 128.0.0.0/1 dev tun0",
        "through tun0",
    ),
    "guarded": ("iptables -A OUTPUT -d 172.16.0.0/12 -j DROP", "kill switch"),
    "macvlan": ("true", "macvlan network"),
}


@pytest.fixture
def hosts(two_hosts: tuple[LabHost, LabHost]) -> Iterator[tuple[LabHost, LabHost]]:
    """Two hosts, of which the first has a name server for example.com."""
    one = two_hosts[0]
    install_daemons(one)
    one.run("cat >/etc/dnsmasq.d/upstream.conf", stdin="\n".join(_UPSTREAM))
    one.run(f"echo nameserver 127.0.0.1 >/etc/resolv.conf; {SYSTEMCTL} systemctl restart dnsmasq")
    yield two_hosts
    one.replace()


def start(host: LabHost, name: str, server: str) -> None:
    network = "lan" if name == "macvlan" else "shop"
    host.run(f"docker run -d --init --name {name} --net {network} --dns {server} busybox sleep 1d")
    if network != "shop":
        host.run(f"docker network connect shop {name}")
    if name in _CASES:
        host.run(f"nsenter --net --target {find_pid(host, name)} sh -c '{_CASES[name][0]}'")


def check_large_responses() -> None:
    query = dns.message.make_query("large.example.com", "A")
    assert dns.query.udp(query, _SERVER, timeout=20).flags & dns.flags.TC
    responses = [dns.query.tcp(query, "127.0.0.11", timeout=20)]
    with socket.create_connection((_SERVER, 53), 20) as sock:
        responses += [dns.query.tcp(query, _SERVER, timeout=20, sock=sock) for _ in range(30)]
        sock.shutdown(socket.SHUT_WR)
        assert sock.recv(1) == b""
    query.use_edns(payload=4096)
    responses.append(dns.query.udp(query, _SERVER, timeout=20))
    for response in responses:
        assert set(map(str, response.answer[0])) == _LARGE


@pytest.mark.night
def test_doctor_names_each_case_and_its_fix_works(hosts: tuple[LabHost, LabHost]) -> None:
    one, two = hosts
    one.run("weave launch && weave network create --subnet 10.48.0.0/24 shop", timeout=180)
    two.run("weave launch $HOST1", timeout=180)
    until(lambda: two.run("docker network inspect shop"), 30, "host 2 has the network")
    two.run(f"docker run -d --init --name db --net shop --ip {_DB} busybox sleep 1d")
    one.run(
        "docker network create -d macvlan -o parent=eth0 --subnet 198.51.100.0/24 --gateway 198.51.100.1 lan"
    )
    for name in ("ordinary", *_CASES):
        start(one, name, "172.17.0.1")
    wait_for_answer(one, "ordinary", "db", _DB)
    assert not look_up(one, "dind", "db")

    findings = {finding["seen"].split()[1]: finding for finding in list_findings(one, "dns.route")}
    assert findings.keys() == _CASES.keys()
    one.run(f"docker rm -f {' '.join(_CASES)}")
    for name, (_, cause) in _CASES.items():
        assert cause in findings[name]["seen"]
        assert f"--dns={_SERVER}" in findings[name]["mend"]
        start(one, name, _SERVER)
        wait_for_answer(one, name, "db", _DB)
        assert look_up(one, name, "www.example.com") == {"192.0.2.9"}
    assert {"dns.route", "dns.containers"}.isdisjoint(
        finding["code"] for finding in list_findings(one, "dns")
    )

    pid = find_pid(one, "dind")
    call_in(str(one.outside(f"/proc/{pid}/ns/net")), check_large_responses)
    assert_relaunch_loses_no_query(one, _SERVER, "db", pid=pid)
