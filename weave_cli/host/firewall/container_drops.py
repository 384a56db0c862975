"""Finds the operator's rules that name containers of weave and would drop packets between them. No I/O.

Only addresses and interfaces are evaluated, of the rule and of the jumps that lead to it. Any other condition
counts as one that may match.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable, Iterator, Sequence
from contextlib import suppress
from ipaddress import IPv4Network, IPv6Network, ip_network
from typing import Final, NamedTuple

from weave_cli.host.firewall.listed_rules import matches_interface, parse_rules

Subnet = IPv4Network | IPv6Network

_IPTABLES_HOOKS: Final = ("PREROUTING", "FORWARD", "POSTROUTING")
_NFT_CHAIN: Final = re.compile(r"^\tchain (\S+) \{\n(.*?)^\t\}", re.MULTILINE | re.DOTALL)
_NFT_HOOK: Final = re.compile(r"type filter hook (?:prerouting|forward|postrouting) ")
_NFT_SET: Final = re.compile(r"^\t(?:set|map) (\S+) \{[^{}]*?elements = (\{[^}]*\})", re.MULTILINE)
_NFT_FREE_TEXT: Final = re.compile(r'(?:comment|prefix) "[^"]*"')
_NFT_MATCH: Final = re.compile(r"\b(?:(ip6?) [sd]addr|[io]if(?:name)?) (!= )?(?:vmap )?(\{[^}]*\}|[^\s.]\S*)")


class _Match(NamedTuple):
    is_address: bool
    is_negated: bool
    values: Sequence[str]


class _Rule(NamedTuple):
    chain: str
    text: str
    matches: Sequence[_Match]
    drops: bool
    targets: Sequence[str]
    """The chains that it may jump to."""


class Table(NamedTuple):
    rules: Sequence[_Rule]
    entries: Sequence[str]
    """The chains in which bridged packets would start."""


def parse_iptables(listing: Iterable[str]) -> Table:
    """Read the output of `iptables -S`, without weave's own chains."""
    rules = []
    for rule in parse_rules(listing):
        matches = [
            _Match(option[-1] in "sd", option[0] == "!", [value])
            for option, value in rule.options.items()
            if option.lstrip("!") in ("-s", "-d", "-i", "-o")
        ]
        targets = [rule.options[option] for option in ("-j", "-g") if option in rule.options]
        if not rule.chain.startswith("WEAVE"):
            rules.append(_Rule(rule.chain, rule.text, matches, rule.drops, targets))
    return Table(rules, _IPTABLES_HOOKS)


def parse_nftables(listing: str) -> Table:
    """Read the output of `nft list table`."""
    sets = dict(_NFT_SET.findall(listing))
    chains = _NFT_CHAIN.findall(listing)
    rules = []
    for chain, body in chains:
        for line in map(str.strip, body.split("\n")):
            if line.startswith("type "):
                continue
            text = re.sub(r"@(\S+)", lambda name: sets.get(name[1], "{}"), _NFT_FREE_TEXT.sub("", line))
            matches = [
                _Match(bool(family), bool(negation), re.findall(r'[^\s"{},]+', values.replace("*", "+")))
                for family, negation, values in _NFT_MATCH.findall(text)
            ]
            drops = re.search(r"\s(?:drop|reject)\b", f" {text}") is not None
            targets = re.findall(r"\b(?:jump|goto) ([^\s,]+)", text)
            rules.append(_Rule(chain, f"{chain}: {line}", matches, drops, targets))
    return Table(rules, [chain for chain, body in chains if _NFT_HOOK.search(body)])


def find_drops(table: Table, subnet: Subnet, bridges: Collection[str]) -> Iterator[str]:
    """Yield the rules that name this subnet's containers or one of the bridges, and drop their packets."""
    pending = [(chain, False) for chain in table.entries]
    seen = set(pending)
    for chain, is_named_by_jump in pending:
        for rule in (rule for rule in table.rules if rule.chain == chain):
            if not all(_may_match(match, subnet, bridges) for match in rule.matches):
                continue
            is_named = is_named_by_jump or any(_names(match, subnet, bridges) for match in rule.matches)
            if rule.drops and is_named:
                yield rule.text
            reached = [(target, is_named) for target in rule.targets if (target, is_named) not in seen]
            seen.update(reached)
            pending += reached


def _may_match(match: _Match, subnet: Subnet, bridges: Collection[str]) -> bool:
    if not match.is_address:
        return _has_bridge(match, bridges) != match.is_negated
    overlapping = _list_overlapping(match, subnet)
    if match.is_negated:
        return all(other.prefixlen > subnet.prefixlen for other in overlapping)
    return bool(overlapping)


def _names(match: _Match, subnet: Subnet, bridges: Collection[str]) -> bool:
    """A wider subnet, such as 10.0.0.0/8, is not meant for containers."""
    if match.is_negated:
        return False
    if not match.is_address:
        return _has_bridge(match, bridges)
    return any(other.prefixlen >= subnet.prefixlen for other in _list_overlapping(match, subnet))


def _has_bridge(match: _Match, bridges: Collection[str]) -> bool:
    return any(matches_interface(pattern, bridge) for pattern in match.values for bridge in bridges)


def _list_overlapping(match: _Match, subnet: Subnet) -> list[Subnet]:
    """A range counts as its two ends."""
    subnets = []
    for text in (end for value in match.values for end in value.split("-")):
        with suppress(ValueError):  # a verdict, a port, or the like
            subnets.append(ip_network(text, strict=False))
    return [other for other in subnets if other.version == subnet.version and other.overlaps(subnet)]
