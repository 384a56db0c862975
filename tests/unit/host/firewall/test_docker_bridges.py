from __future__ import annotations

import pytest

from weave_cli.host.firewall.iptables import find_docker_bridges
from weave_cli.host.firewall.rules import FirewallFacts, removable_chains, wanted_chains

_INTERFACES = ("lo", "eth0", "docker0", "shop0", "br-lan", "br-0123456789ab", "weave")

#: By version 20.10 to 27, for a network and an internal one.
_STAGES = [
    "-A DOCKER-ISOLATION-STAGE-1 -i shop0 ! -o shop0 -j DOCKER-ISOLATION-STAGE-2",
    "-A DOCKER-ISOLATION-STAGE-1 -j RETURN",
    "-A DOCKER-ISOLATION-STAGE-2 -o gone0 -j DROP",
]
_INTERNAL = ["-A DOCKER-ISOLATION-STAGE-1 ! -s 172.19.0.0/16 -o shop0 -j DROP"]
#: From version 28 on.
_BRIDGES = ["-A DOCKER-BRIDGE -o shop0 -j DOCKER"]


@pytest.mark.parametrize("listing", [_STAGES, _INTERNAL, _BRIDGES])
def test_bridges_of_any_name_are_found(listing: list[str]) -> None:
    assert find_docker_bridges(listing, _INTERFACES) == ("br-0123456789ab", "shop0")


def test_rules_of_users_say_nothing_of_docker() -> None:
    listing = ["-A DOCKER-USER -i eth0 -j RETURN", "-A FORWARD -i br-lan -j ACCEPT", "-N DOCKER-BRIDGE"]
    assert find_docker_bridges(listing, _INTERFACES) == ("br-0123456789ab",)


def test_no_docker_bridge_reaches_the_mesh() -> None:
    forward, entering, inner, *_ = wanted_chains(FirewallFacts(docker_bridges=("docker0", "shop0")))
    for bridge, pattern in (("docker0", "docker+"), ("shop0", "shop0")):
        assert entering.rules.count(f"-i {pattern} -j {inner.name}") == 1
        assert inner.rules.count(f"-i {bridge} -j WEAVE-MESH-PORTS") == 1
        assert forward.rules.count(f"-i {bridge} ! -o {bridge} -j WEAVE-MESH-PORTS") == 1


def test_names_are_for_containers_and_this_host() -> None:
    facts = FirewallFacts(docker_bridges=("shop0",), dns_listens="172.17.0.1")
    (guard,) = (chain for chain in wanted_chains(facts) if chain.name == "WEAVE-DNS-GUARD")
    for inner in ("lo", "docker0", "docker_gwbridge", "weave", "shop0"):
        assert f"-i {inner} -j RETURN" in guard.rules
    assert guard.rules[0] == "! -d 172.17.0.1/32 -j RETURN"
    assert guard.rules[-2:] == (
        "-p udp -m udp --dport 53 -j DROP",
        "-p tcp -m tcp --dport 53 -j DROP",
    )
    assert guard.name in {chain.name for chain in removable_chains()}


def test_queries_to_a_former_address_are_redirected_from_all_bridges_of_docker() -> None:
    facts = FirewallFacts(dns_address="10.2.0.1", former_dns_addresses=("172.17.0.1",))
    (redirection,) = (chain for chain in wanted_chains(facts) if chain.name == "WEAVE-DNS")
    for bridge in ("docker0", "docker_gwbridge", "br-+", "weave"):
        rule = f"-d 172.17.0.1/32 -i {bridge} -p udp -m udp --dport 53 -j DNAT --to-destination 10.2.0.1"
        assert rule in redirection.rules
