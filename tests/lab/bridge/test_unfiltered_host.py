"""A host that filters no bridge: DNAT between neighbours, the operator's rules, and a restored firewall."""

import pytest

from tests.advice import decided
from tests.lab.dns.probes import list_findings
from tests.lab.helpers.checks import ping, until, wait_for_ping
from tests.lab.helpers.firewalls import firewalls_on, run_nft
from tests.lab.helpers.guests import ADD_GUESTS, guests_connect, list_open_paths
from tests.lab.helpers.operations import address, start

_SERVER = "busybox sh -c 'echo hello >/index.html; exec httpd -fv'"
_RULES = """table inet mine {{
    set databases {{ type ipv4_addr; elements = {{ {server} }} }}
    chain forward {{
        type filter hook forward priority 0
        iifname eth0 ip daddr @databases drop
        ip saddr {client} ip daddr @databases drop
    }}
}}
"""


def check_dnat(host, server):
    """The container `client` connects to its neighbour through the exposed address."""
    for options, ports in (("", [8081]), ("--without-masquerade", [8081, 8080])):
        exposed = host.run(f"weave expose {options}")
        rule = f"PREROUTING -d {exposed} -p tcp --dport 8081 -j DNAT --to {server}:80"
        host.run(f"iptables -t nat -A {rule}")
        for port in ports:
            assert host.run(f"docker exec client timeout 20 wget -qO- {exposed}:{port}") == "hello"
        host.run(f"iptables -t nat -D {rule}")
    assert guests_connect(host)
    host.run(f"curl -fsm 20 {exposed}:8080")
    last_request = "docker logs --tail 1 server 2>&1"
    until(lambda: f"{exposed}]" in host.run(last_request), 20, "the host keeps its own source address")


@pytest.mark.guarantees("IP packets to another container on `docker_gwbridge`")
@pytest.mark.plain_hosts
def test_translation_isolation_and_the_operators_rules(spare_host):
    host = spare_host
    host.set_bridge_filter(False)
    host.run(ADD_GUESTS)
    host.run("weave launch && weave network create shop", timeout=300)
    host.run(f"docker run -d --init --name server --net=weave -p 8080:80 {_SERVER}")
    server, client = address(host, "server"), start(host, "client")
    start(host, "other", "--net=shop")
    wait_for_ping(host, "client", server)
    check_dnat(host, server)

    count_isolated = "cat /sys/class/net/docker_gwbridge/brif/*/isolated | grep -c 1"
    until(lambda: host.run(count_isolated) == "3", 60, "the router has isolated the ports")
    host.run("weave stop && iptables-save >/tmp/rules", timeout=120)
    run_nft(host, "flush ruleset")
    host.run("iptables-restore </tmp/rules")
    assert list_open_paths(host, "client", "other", clears_flags=False) == []

    with firewalls_on(host):
        host.run("nft -f -", stdin=_RULES.format(client=client, server=server))
        wait_for_ping(host, "client", server)
        (finding,) = list_findings(host, "firewall.unfiltered")
        assert finding["seen"].endswith(f"inet mine forward: ip saddr {client} ip daddr @databases drop")
        assert "modprobe" not in finding["mend"], "that would change the machine's kernel"
        host.run(finding["mend"])
        assert ping(host, "client", server), "pasting a decision does nothing"
        host.run(decided(finding["mend"]))
        assert not ping(host, "client", server)
        assert guests_connect(host)
        assert not list_findings(host, "firewall.unfiltered")
