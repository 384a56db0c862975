"""The ruleset, and the plans that apply it, against a simulated table."""

from __future__ import annotations

import random

import pytest

from weave_cli.host.firewall.chains import Chain, removable_chains, wanted_chains
from weave_cli.host.firewall.facts import Exposure, FirewallFacts
from weave_cli.host.firewall.plans import plan_removal, plan_repair
from weave_cli.host.firewall.recorded_facts import is_masqueraded
from weave_cli.host.firewall.rules import NAT, RAW
from weave_cli.net.addresses import parse_cidr

EMPTY = ["-P INPUT ACCEPT", "-P FORWARD ACCEPT", "-P OUTPUT ACCEPT"]
CHAINS = wanted_chains(FirewallFacts())


def apply(listing: list[str], lines: list[str]) -> list[str]:
    """Simulate `iptables-restore --noflush` on a table, including its errors."""
    if not lines:
        return listing
    assert lines[0] == "*filter" and lines[-1] == "COMMIT"
    chains: dict[str, list[str]] = {}
    for line in listing:
        verb, name, *rest = line.split(" ", 2)
        if verb in ("-P", "-N"):
            chains[name] = []
        else:
            chains[name].append(" ".join(rest))
    for line in lines[1:-1]:
        if line.startswith(":"):
            chains[line[1:].split()[0]] = []
            continue
        verb, name, *rest = line.split(" ", 2)
        rule = " ".join(rest)
        match verb:
            case "-A":
                chains[name].append(rule)
            case "-I":
                assert rule.startswith("1 ")
                chains[name].insert(0, rule[2:])
            case "-D":
                chains[name].remove(rule)
            case "-F":
                chains[name] = []
            case "-X":
                assert not chains.pop(name), "a chain with rules cannot be deleted"
                assert not any(f"-j {name}" in rule for rules in chains.values() for rule in rules)
            case _:
                raise AssertionError(line)
    own = [f"-N {name}" for name in chains if name not in ("INPUT", "FORWARD", "OUTPUT")]
    return [*EMPTY, *own, *(f"-A {name} {rule}" for name, rules in chains.items() for rule in rules)]


#: Traffic from an isolated network stays in it.
ISOLATED_NETWORKS = (
    "-i weavebr-+ -o weavebr-+ -j ACCEPT",
    "-i weavebr-+ -j DROP",
    "-o weavebr-+ -j DROP",
)


#: Ports that only hosts may use.
MESH_PORTS = [
    "-p tcp -m tcp --dport 6783 -j DROP",
    "-p udp -m udp --dport 6783 -j DROP",
    "-p udp -m udp --dport 6784 -j DROP",
]
LINK_LOCAL_FRAMES = "-i veth+ -m pkttype --pkt-type multicast -j WEAVE-MESH-PORTS"
#: Docker's bridges cannot reach ours, and containers cannot reach the mesh ports.
OTHERS = (
    "-i docker0 -o weave -j DROP",
    "-i docker_gwbridge -o weave -j DROP",
    *(f"-i {name} ! -o {name} -j WEAVE-MESH-PORTS" for name in ("docker0", "docker_gwbridge", "weave")),
)


def rules_of(listing: list[str], chain: str) -> list[str]:
    return [line.removeprefix(f"-A {chain} ") for line in listing if line.startswith(f"-A {chain} ")]


def chain(name: str, facts: FirewallFacts) -> Chain:
    """Return the wanted chain with this name."""
    (wanted,) = (candidate for candidate in wanted_chains(facts) if candidate.name == name)
    return wanted


def test_rules_are_created_in_an_empty_table_and_removed() -> None:
    after = apply(EMPTY, plan_repair(EMPTY, CHAINS))
    assert rules_of(after, "FORWARD") == ["-j WEAVE-FORWARD"]
    assert rules_of(after, "INPUT") == ["-j WEAVE-INPUT"]
    assert rules_of(after, "WEAVE-FORWARD") == [
        "-i weave -o weave -j ACCEPT",
        *ISOLATED_NETWORKS,
        *OTHERS,
    ]
    assert rules_of(after, "WEAVE-INPUT")[1:] == [
        "-i docker+ -j WEAVE-FROM-CONTAINERS",
        "-i weave+ -j WEAVE-FROM-CONTAINERS",
        LINK_LOCAL_FRAMES,
    ]
    for name in ("docker0", "docker_gwbridge", "weave"):
        assert f"-i {name} -j WEAVE-MESH-PORTS" in rules_of(after, "WEAVE-FROM-CONTAINERS")
    assert rules_of(after, "WEAVE-MESH-PORTS") == MESH_PORTS
    assert plan_repair(after, CHAINS) == []
    assert apply(after, plan_removal(after, CHAINS)) == EMPTY


def test_rules_follow_the_facts() -> None:
    facts = FirewallFacts(mesh_port=7000, docker_bridge="br9", control_address="127.0.0.1:7001")
    forward, entering, *_ = wanted_chains(facts)
    assert "-i br9 -o weave -j DROP" in forward.rules
    assert "-i br9 -j WEAVE-FROM-CONTAINERS" in entering.rules
    assert "-i br9 -j WEAVE-MESH-PORTS" in chain("WEAVE-FROM-CONTAINERS", facts).rules
    assert "-p udp -m udp --dport 7001 -j DROP" in chain("WEAVE-MESH-PORTS", facts).rules
    assert entering.rules[0].startswith("-d 127.0.0.1/32 -p tcp -m tcp --dport 7001 ")


def test_dns_queries_are_accepted_from_both_docker_bridges() -> None:
    rules = chain("WEAVE-FROM-CONTAINERS", FirewallFacts()).rules
    for bridge in ("docker0", "docker_gwbridge"):
        for protocol in ("udp", "tcp"):
            assert f"-i {bridge} -p {protocol} -m {protocol} --dport 53 -j ACCEPT" in rules


def test_containers_of_other_docker_networks_may_query_only_weavedns() -> None:
    """Containers attached by the proxy use it as their name server."""
    facts = FirewallFacts(docker_bridges=("docker0", "br-0123456789ab"), dns_listen_address="172.17.0.1")
    rules = chain("WEAVE-FROM-CONTAINERS", facts).rules
    assert rules[-2:] == (
        "-d 172.17.0.1/32 -i br-0123456789ab -p udp -m udp --dport 53 -j ACCEPT",
        "-d 172.17.0.1/32 -i br-0123456789ab -p tcp -m tcp --dport 53 -j ACCEPT",
    )


def test_packets_from_other_hosts_pass_few_rules() -> None:
    facts = FirewallFacts(docker_bridges=("docker0", "br-0123456789ab", "br-ba9876543210", "shop0"))
    assert chain("WEAVE-INPUT", facts).rules[1:] == (
        *(f"-i {names} -j WEAVE-FROM-CONTAINERS" for names in ("docker+", "weave+", "br-+", "shop0")),
        LINK_LOCAL_FRAMES,
    )


def test_a_docker_that_uses_our_bridge_is_not_cut_off() -> None:
    forward, entering, *_ = wanted_chains(FirewallFacts(docker_bridge="weave"))
    assert not any(rule.startswith("-i weave -o weave -j DROP") for rule in forward.rules)
    assert len(set(entering.rules)) == len(entering.rules)


def test_a_control_address_open_to_others_is_the_operators_choice() -> None:
    _, entering, *_ = wanted_chains(FirewallFacts(control_address="0.0.0.0:6784"))
    assert not any("--src-type" in rule for rule in entering.rules)


@pytest.mark.parametrize(
    ("sources", "port", "rules"),
    [
        (
            ("10.1.0.0/16", "0.0.0.0/0"),
            6784,
            ("-p udp -m udp --dport 6784 -m addrtype --src-type LOCAL -j DROP",),
        ),
        ((), 6785, ("-p udp -m udp --dport 6785 -j DROP",)),
        (
            ("10.1.0.0/16", "10.9.9.9/32"),
            6784,
            (
                "-p udp -m udp --dport 6784 -m addrtype --src-type LOCAL -j DROP",
                "-s 10.1.0.0/16 -p udp -m udp --dport 6784 -j RETURN",
                "-s 10.9.9.9/32 -p udp -m udp --dport 6784 -j RETURN",
                "-p udp -m udp --dport 6784 -j DROP",
            ),
        ),
    ],
    ids=["everybody trusted", "nobody trusted", "some trusted"],
)
def test_unencrypted_frames_are_accepted_only_from_trusted_hosts(
    sources: tuple[str, ...], port: int, rules: tuple[str, ...]
) -> None:
    facts = FirewallFacts(clear_sources=tuple(map(parse_cidr, sources)))
    through_tunnel = f"-i weave-wg -p udp -m udp --dport {port} -j ACCEPT"
    assert chain("WEAVE-INPUT", facts).rules == (through_tunnel, *CHAINS[1].rules, *rules)
    assert "-i weave-wg -j DROP" in chain("WEAVE-FROM-CONTAINERS", facts).rules


def test_frames_in_the_tunnel_are_not_tracked() -> None:
    arriving, leaving = (
        wanted for wanted in wanted_chains(FirewallFacts(clear_sources=())) if wanted.table == RAW
    )
    assert "-i weave-wg -p udp -m udp --dport 6785 -j CT --notrack" in arriving.rules
    kept_inside = "-d 240.0.0.0/4 ! -o weave-wg -p udp -m udp --dport 6785 -j DROP"
    assert (leaving.entered_from, leaving.rules[1:]) == (
        "OUTPUT",
        ("-o weave-wg -j CT --notrack", kept_inside),
    )


@pytest.mark.parametrize(("trusted", "ports"), [((), (6784, 6785)), (("10.0.0.0/8",), (6785, 6784))])
def test_frames_from_hosts_that_have_vxlan_on_the_other_port_arrive(
    trusted: tuple[str, ...], ports: tuple[int, int]
) -> None:
    tunnel = chain("WEAVE-TUNNEL", FirewallFacts(clear_sources=tuple(map(parse_cidr, trusted))))
    redirection = "-i weave-wg -p udp -m udp --dport {} -j REDIRECT --to-ports {}".format(*ports)
    assert (tunnel.table, tunnel.entered_from, tunnel.rules) == ("nat", "PREROUTING", (redirection,))


def test_tunnel_traffic_is_not_forwarded() -> None:
    forward, *_ = wanted_chains(FirewallFacts(clear_sources=()))
    assert "-i weave-wg -j DROP" in forward.rules


def test_our_jump_is_moved_ahead_of_dockers() -> None:
    intact = apply(EMPTY, plan_repair(EMPTY, CHAINS))
    restarted = apply(intact, ["*filter", ":DOCKER-USER - [0:0]", "-I FORWARD 1 -j DOCKER-USER", "COMMIT"])
    repaired = apply(restarted, plan_repair(restarted, CHAINS))
    assert rules_of(repaired, "FORWARD") == ["-j WEAVE-FORWARD", "-j DOCKER-USER"]


def test_duplicate_jump_is_removed() -> None:
    intact = apply(EMPTY, plan_repair(EMPTY, CHAINS))
    doubled = apply(intact, ["*filter", "-I FORWARD 1 -j WEAVE-FORWARD", "COMMIT"])
    assert rules_of(apply(doubled, plan_repair(doubled, CHAINS)), "FORWARD") == ["-j WEAVE-FORWARD"]


@pytest.mark.parametrize("seed", range(20))
def test_one_repair_fixes_any_damage_and_removal_keeps_other_rules(seed: int) -> None:
    rng = random.Random(seed)
    chains = (
        Chain("WEAVE-FORWARD", "FORWARD", ("-j WEAVE-PART", "-j ACCEPT")),
        Chain("WEAVE-INPUT", "INPUT", ("-j DROP",)),
        Chain("WEAVE-PART", None, ("-j DROP",)),
    )
    table = EMPTY
    for _ in range(12):
        table = apply(table, plan_repair(table, chains))
        assert plan_repair(table, chains) == []
        assert rules_of(table, "WEAVE-FORWARD") == ["-j WEAVE-PART", "-j ACCEPT"]
        assert rules_of(table, "WEAVE-PART") == ["-j DROP"]
        assert rules_of(table, "FORWARD")[0] == "-j WEAVE-FORWARD"
        damage = rng.choice(
            [
                "-F FORWARD",
                "-F INPUT",
                "-F WEAVE-FORWARD",
                "-A FORWARD -j ACCEPT",
                "-I INPUT 1 -j ACCEPT",
                "-I FORWARD 1 -j WEAVE-FORWARD",
                "-A WEAVE-INPUT -j ACCEPT",
                "-D WEAVE-FORWARD -j WEAVE-PART",
                "-F WEAVE-PART",
            ]
        )
        table = apply(table, ["*filter", damage, "COMMIT"])
    removed = apply(table, plan_removal(table, chains))
    assert not any("WEAVE" in line for line in removed)
    assert removed == [line for line in table if "WEAVE" not in line]
    assert plan_removal(removed, chains) == []


def test_exposed_subnets_are_accepted_and_translated() -> None:
    exposures = (
        Exposure(parse_cidr("10.2.1.7/24")),
        Exposure(parse_cidr("10.2.1.8/24")),
        Exposure(parse_cidr("10.3.0.1/16"), masquerades=False),
    )
    facts = FirewallFacts(exposures=exposures)
    nat = chain("WEAVE", facts)
    assert chain("WEAVE-FORWARD", facts).rules == (
        *chain("WEAVE-FORWARD", FirewallFacts()).rules,
        "-d 10.2.1.0/24 -o weave -j WEAVE-ADMITTED",
        "-d 10.3.0.0/16 -o weave -j WEAVE-ADMITTED",
        "-d 10.2.0.0/15 -m physdev ! --physdev-is-bridged -j WEAVE-STRAY",
    )
    assert chain("WEAVE-ROUTED", facts).rules == (
        "-d 10.2.1.0/24 -o weave -j ACCEPT",
        "-d 10.3.0.0/16 -o weave -j ACCEPT",
        "-i weave ! -o weave -j ACCEPT",
        "-o weave -m conntrack --ctstate RELATED,ESTABLISHED -j ACCEPT",
    )
    assert (nat.name, nat.entered_from, nat.table) == ("WEAVE", "POSTROUTING", NAT)
    assert nat.rules == (
        "-m physdev --physdev-is-bridged -j RETURN",
        "-s 10.2.1.0/24 -d 224.0.0.0/4 -j RETURN",
        "! -s 10.2.1.0/24 -d 10.2.1.0/24 -j MASQUERADE",
        "-s 10.2.1.0/24 ! -d 10.2.1.0/24 -j MASQUERADE",
    )
    listing = [f"-A WEAVE {rule}" for rule in nat.rules]
    assert is_masqueraded(exposures[0].subnet, listing)
    assert not is_masqueraded(exposures[2].subnet, listing)


@pytest.mark.parametrize(
    "facts",
    [
        FirewallFacts(exposures=(Exposure(parse_cidr("10.2.1.7/24")),)),
        FirewallFacts(has_attached_bridge=True),
    ],
)
def test_hosts_that_may_translate_track_connections(facts: FirewallFacts) -> None:
    spared = ("-i weavebr-+ -j CT --notrack", "-i weave -m addrtype ! --dst-type LOCAL -j CT --notrack")
    usual = chain("WEAVE-NOTRACK", FirewallFacts())
    assert (usual.entered_from, usual.table, usual.rules) == ("PREROUTING", RAW, spared)
    assert chain("WEAVE-NOTRACK", facts).rules == spared[:1]


def test_hosts_without_br_netfilter_need_no_notrack_rules() -> None:
    assert not any(wanted.table == RAW for wanted in wanted_chains(FirewallFacts(has_br_netfilter=False)))


def test_no_rule_loads_br_netfilter() -> None:
    """xt_physdev loads it, and all frames between containers would then pass through iptables."""
    exposures = (Exposure(parse_cidr("10.2.1.7/24")),)
    nat = chain("WEAVE", FirewallFacts(exposures=exposures, has_br_netfilter=False))
    assert "MASQUERADE" in nat.rules[-1] and not any("physdev" in rule for rule in nat.rules)
    assert chain("WEAVE", FirewallFacts()).rules == ()


def test_each_table_has_a_transaction_of_its_own() -> None:
    lines = plan_repair(["-P POSTROUTING ACCEPT"], CHAINS, NAT)
    assert lines == ["*nat", ":WEAVE - [0:0]", "-A POSTROUTING -j WEAVE", "COMMIT"]
    listing = [
        "-P POSTROUTING ACCEPT",
        "-N WEAVE",
        "-A POSTROUTING -s 172.18.0.0/16 ! -o docker_gwbridge -j MASQUERADE",
        "-A POSTROUTING -j WEAVE",
        "-A WEAVE -j RETURN",
    ]
    assert plan_repair(listing, CHAINS, NAT) == ["*nat", ":WEAVE - [0:0]", "COMMIT"]
    assert plan_removal(listing, CHAINS, NAT) == [
        "*nat",
        "-D POSTROUTING -j WEAVE",
        "-F WEAVE",
        "-X WEAVE",
        "COMMIT",
    ]


def test_no_docker_bridge_reaches_the_mesh() -> None:
    forward, entering, inner, *_ = wanted_chains(FirewallFacts(docker_bridges=("docker0", "shop0")))
    for bridge, pattern in (("docker0", "docker+"), ("shop0", "shop0")):
        assert entering.rules.count(f"-i {pattern} -j {inner.name}") == 1
        assert inner.rules.count(f"-i {bridge} -j WEAVE-MESH-PORTS") == 1
        assert forward.rules.count(f"-i {bridge} ! -o {bridge} -j WEAVE-MESH-PORTS") == 1


def test_dns_is_open_only_to_containers_and_this_host() -> None:
    facts = FirewallFacts(docker_bridges=("shop0",), dns_listen_address="172.17.0.1")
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
