"""weaveDNS and a container that publishes port 53 on all addresses, as Pi-hole does."""

import json

from tests.lab.dns.filtering_resolver import BLOCKED, start_filter
from tests.lab.helpers.checks import until
from tests.lab.helpers.daemons import install_daemons
from tests.lab.helpers.operations import start

_BRIDGE = "172.17.0.1"


def _list_ports(host):
    """Return the ports of weaveDNS's sockets."""
    rows = host.run("ss -Hlnup 'sport = 53 or sport = 253'").splitlines()
    return {int(row.split()[3].rpartition(":")[2]) for row in rows if '"python' in row}


def _has_answer(host, prefix, name, server, expected):
    return expected in host.sh(f"{prefix} busybox nslookup -type=a {name} {server}").stdout


def _check_both(host, other, exposed):
    client = "docker exec client"
    for prefix, server in ((client, ""), ("", _BRIDGE), ("", exposed)):
        until(
            lambda p=prefix, s=server: _has_answer(host, p, "client.weave.local", s, "Address: 10."),
            60,
            "weaveDNS",
        )
    for asker, prefix in ((other, ""), (host, ""), (host, client)):
        until(
            lambda a=asker, p=prefix: _has_answer(a, p, "ads.example.com", host.ip, BLOCKED), 60, "the filter"
        )
    host.run(f"{client} nc {_BRIDGE} 53 </dev/null")


def test_both_name_servers_work_in_either_order(spare_pair):
    host, other = spare_pair
    install_daemons(host)
    host.run("docker network create apps")
    start_filter(host, "--no-resolv", "0.0.0.0")

    # A container that uses the filter at the bridge's address would bypass it.
    start(host, "filtered", f"--dns {_BRIDGE}")
    assert "is the name server at that address for filtered" in host.sh("weave launch", timeout=300).stderr
    host.run("docker rm -f filtered && weave launch", timeout=300)
    exposed = host.run("weave expose --dns").split()[0]
    start(host, "client", "--net=weave $(weave dns-args)")
    _check_both(host, other, exposed)

    other.run(f"ip route add {_BRIDGE} via {host.ip} table 53 && ip rule add to {_BRIDGE} lookup 53 pref 1")
    other.run(f"ip address del {_BRIDGE}/16 dev docker0")
    assert other.sh(f"ping -c1 {_BRIDGE}").status == 0
    for port in (53, 253):
        assert other.sh(f"busybox nc -w1 {_BRIDGE} {port} </dev/null").status != 0

    # Without such a container, weaveDNS has port 53 and no redirection.
    host.run("docker rm -f filter")
    until(
        lambda: host.sh("docker exec weave python -c \"open('dns-port-published.sentinel')\"").status,
        30,
        "the router knows",
    )
    host.run("docker restart weave")
    until(
        lambda: _list_ports(host) == {53} and "253" not in host.run("iptables-save | grep dport"),
        60,
        "port 53",
    )
    until(
        lambda: host.run("weave status -o json") and len(host.run("ss -Hlnu 'sport = 53'").splitlines()) == 2,
        60,
        "both sockets",
    )

    host.run("docker create --name first -p 53:53/udp busybox true")
    until(lambda: _list_ports(host) == {253}, 30, "the port is free")
    start_filter(host, "--no-resolv", "0.0.0.0")
    _check_both(host, other, exposed)
    findings = json.loads(host.sh("weave doctor -o json", timeout=120).stdout)["data"]["findings"]
    assert [row["message"] for row in findings if row["verdict"] in ("warning", "failure")] == []

    # At a boot, the router may start first.
    host.run("docker stop -t0 filter && docker restart weave")
    until(lambda: _list_ports(host) == {253}, 60, "the router is back")
    host.run("docker start filter")
    _check_both(host, other, exposed)
