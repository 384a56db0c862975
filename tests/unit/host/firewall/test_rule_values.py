import re

from weave_cli.host.firewall.facts import FirewallFacts
from weave_cli.host.firewall.rule_values import list_values
from weave_cli.host.firewall.rules import RULES


def test_the_ruleset_uses_exactly_the_names_that_have_values() -> None:
    text = re.sub(r"(?m)^#.*", "", RULES)
    used = re.findall(r"(?:\{| if | and )(\w+)", text)
    assert set(used) == list_values(FirewallFacts(), ipv6=False).keys()
