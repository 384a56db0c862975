"""Weave Net's example on a LAN whose hosts also have public IPv6 addresses."""

from tests.lab.helpers.checks import until
from tests.lab.helpers.operations import connections, wait_for_connections
from tests.lab.peers.health import wait_until_ok

_BLOCK = "INPUT -p tcp --dport 6783 -j REJECT --reject-with tcp-reset"


def test_a_refusal_at_the_public_ipv6_address_does_not_keep_private_hosts_apart(spare_pair):
    one, two = spare_pair
    for host in spare_pair:
        host.run("sysctl -qw net.ipv6.conf.eth0.disable_ipv6=0")
        host.run(f"ip address add 2001:db8::{host.number}/64 dev eth0 nodad")
    two.run(f"printf '%s one\\n' 2001:db8::1 {one.ip} >>/etc/hosts")
    one.run(f"weave launch-router && iptables -w -A {_BLOCK}", timeout=120)
    two.run("weave launch-router one", timeout=120)
    until(lambda: "unknown-address" in str(connections(two)), 30, "the IPv6 address is refused")

    one.run(f"iptables -w -D {_BLOCK}")
    wait_for_connections(two, 1, timeout=60)
    for host in spare_pair:
        wait_until_ok(host, 2)
    assert [entry["Address"] for entry in connections(two)] == [f"{one.ip}:6783"]
