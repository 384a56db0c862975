from __future__ import annotations

import pytest

from weave_cli.host.firewall.iptables import find_docker_bridges

_INTERFACES = ("lo", "eth0", "docker0", "shop0", "br-lan", "br-0123456789ab", "weave")

#: Docker 20.10 to 27: an ordinary network, then an internal one.
_STAGES = [
    "-A DOCKER-ISOLATION-STAGE-1 -i shop0 ! -o shop0 -j DOCKER-ISOLATION-STAGE-2",
    "-A DOCKER-ISOLATION-STAGE-1 -j RETURN",
    "-A DOCKER-ISOLATION-STAGE-2 -o gone0 -j DROP",
]
_INTERNAL = ["-A DOCKER-ISOLATION-STAGE-1 ! -s 172.19.0.0/16 -o shop0 -j DROP"]
#: Docker 28 and later.
_BRIDGES = ["-A DOCKER-BRIDGE -o shop0 -j DOCKER"]


@pytest.mark.parametrize("listing", [_STAGES, _INTERNAL, _BRIDGES])
def test_bridges_of_any_name_are_found(listing: list[str]) -> None:
    assert find_docker_bridges(listing, _INTERFACES) == ("br-0123456789ab", "shop0")


def test_user_rules_do_not_identify_docker_bridges() -> None:
    listing = ["-A DOCKER-USER -i eth0 -j RETURN", "-A FORWARD -i br-lan -j ACCEPT", "-N DOCKER-BRIDGE"]
    assert find_docker_bridges(listing, _INTERFACES) == ("br-0123456789ab",)
