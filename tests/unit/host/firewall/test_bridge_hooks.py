"""Which rules of other programs see the frames in our bridges."""

from __future__ import annotations

import pytest

from weave_cli.host.firewall.bridge_hooks import find_foreign_rule, sees_frames
from weave_cli.host.firewall.nftables import BaseChain

APPLY = (
    "-P FORWARD DROP",
    "-A FORWARD -j MINE",
    "-A FORWARD -i weave -o weave -j DROP",
    "-A POSTROUTING -o wea+ -j DSCP --set-dscp 0x2e",
    "-A FORWARD ! -i eth0 ! -o eth0 -j DROP",
    '-A FORWARD -m comment --comment "not -i eth0" -j DROP',
    "-A PREROUTING -d 10.32.0.5/32 ! -i eth0 -j DROP",
)
DO_NOT_APPLY = (
    "-P FORWARD ACCEPT",
    "-P INPUT DROP",
    "-N FORWARDED",
    "-A OUTPUT -j DROP",
    "-A PREROUTING -j WEAVE-NOTRACK",
    "-A FORWARD -i eth0 -o weave -j DROP",
    "-A FORWARD ! -s 10.0.0.0/8 ! -i eth0 -o weavebr-+ -j DROP",
    "-A PREROUTING -d 172.18.0.2/32 ! -i docker_gwbridge -j DROP",
    "-A PREROUTING -d 127.0.0.1/32 ! -i lo -p tcp -m tcp --dport 80 -j DROP",
)


@pytest.mark.parametrize("rule", APPLY)
def test_iptables_rule_that_applies(rule: str) -> None:
    assert find_foreign_rule([*DO_NOT_APPLY, rule], "weave") == rule
    assert not find_foreign_rule(["-A FORWARD -j WEAVE-FORWARD", rule], "weave")


@pytest.mark.parametrize(
    ("chain", "without_br_netfilter", "with_br_netfilter"),
    [
        (BaseChain("netdev", "mine", "in", "filter", 0), True, True),
        (BaseChain("inet", "mine", "in", "filter", 5), True, True),
        (BaseChain("bridge", "filter", "FORWARD", "filter", 2), True, True),
        (BaseChain("inet", "firewalld", "filter_FORWARD", "filter", 2), False, True),
        (BaseChain("ip", "filter", "mine", "filter", 2), False, True),
        (BaseChain("ip", "filter", "FORWARD", "filter", 2), False, False),
        (BaseChain("inet", "mine", "input", "filter", 1), False, False),
        (BaseChain("inet", "mine", "nat", "nat", 0), False, False),
        (BaseChain("netdev", "mine", "out", "filter", 1), False, False),
    ],
)
def test_nftables_chains(chain: BaseChain, without_br_netfilter: bool, with_br_netfilter: bool) -> None:
    assert sees_frames(chain, calls_iptables=False) == without_br_netfilter
    assert sees_frames(chain, calls_iptables=True) == with_br_netfilter


def test_dockers_rule_for_a_named_bridge_is_not_foreign() -> None:
    rule = "-A PREROUTING -d 172.19.0.2/32 ! -i br-mail -j DROP"
    assert find_foreign_rule([rule], "weave", ("docker0", "br-mail")) == ""
    assert find_foreign_rule([rule], "weave", ("docker0",)) == rule
