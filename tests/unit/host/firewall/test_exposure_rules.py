from weave_cli.host.firewall.chains import wanted_chains
from weave_cli.host.firewall.facts import FirewallFacts, IsolatedExposure
from weave_cli.host.firewall.recorded_facts import with_router_facts
from weave_cli.net.addresses import parse_any_cidr

SOURCES = tuple(map(parse_any_cidr, ("192.168.1.0/24", "100.64.0.0/10", "::/0")))
EXPOSED = FirewallFacts(
    isolated_exposures=(
        IsolatedExposure("weaveex-000001", parse_any_cidr("10.48.8.2/24"), SOURCES),
        IsolatedExposure("weaveex-000001", parse_any_cidr("fd00::2/64"), SOURCES),
        IsolatedExposure("weaveex-000002", parse_any_cidr("10.48.9.2/24"), ()),
    )
)


def list_both(facts):
    return [
        [f"-A {chain.name} {rule}" for chain in wanted_chains(facts, ipv6=ipv6) for rule in chain.rules]
        for ipv6 in (False, True)
    ]


def test_commands_keep_the_rules_of_a_stopped_router():
    assert list_both(with_router_facts(FirewallFacts(), *list_both(EXPOSED))) == list_both(EXPOSED)


def test_frames_between_containers_pass_the_same_rules():
    plain, exposed = (
        {chain.name: chain.rules for chain in wanted_chains(facts)} for facts in (FirewallFacts(), EXPOSED)
    )
    assert "weaveex" not in str(plain)
    assert exposed["WEAVE-NOTRACK"] == plain["WEAVE-NOTRACK"]
    assert exposed["WEAVE-FORWARD"][:2] == plain["WEAVE-FORWARD"][:2]
