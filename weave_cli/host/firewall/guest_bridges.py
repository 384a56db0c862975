"""Finds the host's own bridges, as for virtual machines, whose traffic is dropped in FORWARD."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Sequence
from typing import Final, NamedTuple

from weave_cli.base.constants import DOCKER_BRIDGE, DOCKER_GATEWAY_BRIDGE
from weave_cli.base.escaping import quote_word
from weave_cli.host.firewall.iptables import find_backend, for_ipv6, list_rules, read_docker_bridges
from weave_cli.host.firewall.listed_rules import Rule, matches_interface, parse_rules
from weave_cli.host.firewall.program_names import find_installed_name
from weave_cli.host.netlink.links import list_links
from weave_cli.host.system.sysctls import read_sysctl
from weave_cli.net.networks import find_network

#: A rule with no other options applies to all packets that its interfaces bridge.
_BRIDGE_OPTIONS: Final = frozenset({"-i", "-o", "-m", "-j", "--physdev-is-bridged"})


class BlockedBridge(NamedTuple):
    name: str
    command: str
    """Accepts what this bridge forwards, after all rules that drop only some packets."""


def list_blocked_bridges(*, assumes_filtering: bool = False) -> Iterator[BlockedBridge]:
    """Yield a bridge once for each address family in which it is blocked. Raises HostError."""
    links = list_links()
    ports = Counter(link.master for link in links)
    names = [
        link.name
        for link in links
        if link.kind == "bridge" and ports[link.index] > 1 and not find_network(link.name)
        if link.name not in (DOCKER_BRIDGE, DOCKER_GATEWAY_BRIDGE)
    ]
    if not names:
        return
    backend = find_backend()
    of_docker = read_docker_bridges(backend, names)
    for family, program in (("iptables", backend), ("ip6tables", for_ipv6(backend))):
        if assumes_filtering or read_sysctl(f"bridge/bridge-nf-call-{family}") == "1":
            listing = list_rules(program)
            for name in names:
                if name not in of_docker and (rule := plan_exception(listing, name)):
                    yield BlockedBridge(name, f"{find_installed_name(program)} {rule}")


def plan_exception(listing: Sequence[str], bridge: str) -> str | None:
    """Return the arguments of iptables for a bridge that FORWARD drops by default; None if it does not."""
    rules = list(parse_rules(listing))
    if any(_accepts(rule, bridge) for rule in rules):
        return None
    final = next((rule for rule in rules if rule.chain == "FORWARD" and _drops_all(rule)), None)
    if final is None and "-P FORWARD DROP" not in listing:
        return None
    place = f"-I FORWARD {final.number}" if final else "-A FORWARD"
    name = quote_word(bridge)
    return f"{place} -i {name} -o {name} -m physdev --physdev-is-bridged -j ACCEPT"


def _accepts(rule: Rule, bridge: str) -> bool:
    """Whether the rule is meant for this bridge, as those of libvirt and LXC are, or for all bridges."""
    options = rule.options
    if options.get("-j") != "ACCEPT" or rule.chain in ("INPUT", "OUTPUT") or options.keys() - _BRIDGE_OPTIONS:
        return False
    interfaces = [options[option] for option in ("-i", "-o") if option in options]
    if not interfaces:
        return "--physdev-is-bridged" in options or rule.chain == "FORWARD"
    return all(matches_interface(pattern, bridge) for pattern in interfaces)


def _drops_all(rule: Rule) -> bool:
    return rule.drops and rule.options.keys() <= {"-j", "--reject-with"}
