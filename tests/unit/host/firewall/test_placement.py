import pytest

from weave_cli.host.firewall.placement import Position, place_jump

OURS = "-j WEAVE-ROUTED"
DENY = "-s 192.168.1.7/32 -j DROP"
LOG = '-m limit --limit 3/min --limit-burst 10 -j LOG --log-prefix "dropped "'
LISTING = [
    f"-A LOGDROP {LOG}",
    "-A LOGDROP -j DROP",
    f"-A vpn {DENY}",
    "-A ufw-reject-forward -j REJECT --reject-with icmp-port-unreachable",
]


@pytest.mark.parametrize(
    "wanted",
    [
        [OURS],
        ["-j DOCKER-USER", "-j vpn", DENY, "-j still-empty", OURS],
        [DENY, OURS, "-j REJECT --reject-with icmp-host-prohibited", "-j never-reached"],
        [DENY, OURS, LOG, '-m comment --comment "999 drop all" -j DROP'],
        [DENY, OURS, "-j LOGDROP"],
        ["-j DROP", "-j DOCKER-USER", OURS],
        ["-j ufw-after-forward", OURS, "-j ufw-after-logging-forward", "-j ufw-reject-forward"],
        ["-j ufw6-after-forward", OURS, "-j ufw6-reject-forward", "-j ufw6-track-forward"],
        ["-j ufw6-reject-forward", DENY, OURS],
    ],
)
def test_the_jump_follows_explicit_rules_and_precedes_the_default(wanted):
    others = [rule for rule in wanted if rule != OURS]
    for rules in (others, wanted, [OURS, *others, OURS]):
        assert place_jump(rules, OURS, Position.BEFORE_POLICY, LISTING) == wanted
