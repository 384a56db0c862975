"""Which of the host's bridges FORWARD drops, and the rule that would connect their guests."""

import pytest

from weave_cli.host.firewall.guest_bridges import plan_exception

_DROP = "-P FORWARD DROP"
_RULE = "-i br0 -o br0 -m physdev --physdev-is-bridged -j ACCEPT"


@pytest.mark.parametrize(
    ("listing", "place"),
    [
        (["-P FORWARD ACCEPT"], None),
        ([_DROP], "-A FORWARD"),
        ([_DROP, "-A FORWARD -i br0 -s 192.0.2.7/32 -j DROP"], "-A FORWARD"),
        ([_DROP, "-A INPUT -i br0 -j ACCEPT", "-A FORWARD -i br1 -o br1 -j ACCEPT"], "-A FORWARD"),
        ([_DROP, "-A FORWARD -i br0 -o eth0 -j ACCEPT"], "-A FORWARD"),
        ([_DROP, "-A FORWARD -o br0 -m conntrack --ctstate ESTABLISHED -j ACCEPT"], "-A FORWARD"),
        (
            ["-A FORWARD -j DOCKER-USER", "-A FORWARD -j REJECT --reject-with icmp-host-prohibited"],
            "-I FORWARD 2",
        ),
        ([_DROP, f"-A FORWARD {_RULE}"], None),
        ([_DROP, "-A LIBVIRT_FWX -i br0 -o br0 -j ACCEPT"], None),
        ([_DROP, "-A DOCKER-USER -i br+ -j ACCEPT"], None),
        ([_DROP, "-A FORWARD -m physdev --physdev-is-bridged -j ACCEPT"], None),
    ],
)
def test_the_exception_follows_the_operators_rules(listing, place):
    assert plan_exception(listing, "br0") == (place and f"{place} {_RULE}")
