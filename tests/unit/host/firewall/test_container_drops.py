"""Which of the operator's rules would drop packets between containers."""

from ipaddress import ip_network

import pytest

from weave_cli.host.firewall.container_drops import find_drops, parse_iptables, parse_nftables

_TABLE = """table inet mine {
\tset banned {
\t\ttype ipv4_addr
\t\telements = { 192.0.2.1,
\t\t\t     10.32.0.7 }
\t}

\tchain forward {
\t\ttype filter hook forward priority filter; policy drop;
\t\tRULE
\t}

\tchain input {
\t\ttype filter hook input priority filter; policy accept;
\t\tip saddr 10.32.0.2 drop
\t}

\tchain deny {
\t\ttcp dport 22 jump deny
\t\tcounter packets 0 bytes 0 drop
\t}
}
"""


def drops(table):
    return any(find_drops(table, ip_network("10.32.0.0/12"), ["weave", "weavebr-0000aa"]))


@pytest.mark.parametrize(
    ("rule", "expected"),
    [
        ("ip saddr 10.32.0.2 ip daddr 10.32.0.3 drop", True),
        ("ip saddr != 10.32.0.2 ip daddr 10.32.0.3-10.32.0.9 tcp dport 80 reject with tcp reset", True),
        ("ip saddr . ip daddr { 10.32.0.2 . 10.32.0.3 } drop", True),
        ("ip saddr @banned drop", True),
        ('iifname "weavebr-*" oifname "weavebr-*" drop', True),
        ("ip saddr 10.32.0.2 jump deny", True),
        ("ip saddr vmap { 10.32.0.2 : goto deny }", True),
        ("jump deny", False),
        ('iifname "eth0" ip daddr 10.32.0.3 jump deny', False),
        ('iifname "weave" oifname != "weave" drop', False),
        ("ip saddr 10.32.0.0/12 ip daddr != 10.0.0.0/8 drop", False),
        ("ip saddr 10.32.0.2 ip daddr 192.0.2.1 drop", False),
        ("ip daddr 10.0.0.0/8 drop", False),
        ('iifname "weave" ip6 daddr fd00::1 drop', False),
        ('ip saddr 10.32.0.2 accept comment "do not drop"', False),
    ],
)
def test_nftables(rule, expected):
    assert drops(parse_nftables(_TABLE.replace("RULE", rule))) == expected


@pytest.mark.parametrize(
    ("rule", "expected"),
    [
        ("-A FORWARD -s 10.32.0.2/32 -d 10.32.0.3/32 -j DROP", True),
        ("-A FORWARD -i eth0 -o weave -j DROP", False),
        ("-A INPUT -s 10.32.0.2/32 -j DROP", False),
        ("-A FORWARD -j WEAVE-MARK-GUARD", False),
    ],
)
def test_iptables(rule, expected):
    assert drops(parse_iptables([rule, "-A WEAVE-MARK-GUARD -i weave+ -j DROP"])) == expected
