"""Expands the ruleset into the chains that a host needs. No I/O; rules.py describes the notation."""

from __future__ import annotations

import itertools
import re
from collections.abc import Iterable, Iterator, Mapping
from typing import NamedTuple

from weave_cli.host.firewall.facts import FirewallFacts
from weave_cli.host.firewall.placement import Position
from weave_cli.host.firewall.rule_values import list_values
from weave_cli.host.firewall.rules import FILTER, RULES


class Chain(NamedTuple):
    """One of our chains, the built-in chain that jumps to it, and its rules without `-A CHAIN`.

    `entered_from` is None if only our own chains jump to it. `position` is that of the jump.
    """

    name: str
    entered_from: str | None
    rules: tuple[str, ...]
    table: str = FILTER
    position: Position = Position.FIRST


def wanted_chains(facts: FirewallFacts, *, ipv6: bool = False) -> tuple[Chain, ...]:
    """Return the chains that this host needs."""
    values = list_values(facts, ipv6=ipv6)
    lines = [line for line, conditions in _read_lines() if all(values[name] for name in conditions)]
    return _collect_chains(_fill_in(lines, values))


def removable_chains() -> tuple[Chain, ...]:
    """Return every chain that we may have created. Their rules are irrelevant."""
    return _collect_chains(line for line, _ in _read_lines())


def _read_lines() -> Iterator[tuple[str, list[str]]]:
    """Yield each line of RULES, except for comments, with the names of its conditions."""
    for line in RULES.splitlines():
        if line and not line.startswith("#"):
            text, *conditions = re.split("  if | and ", line)
            yield text, conditions


def _fill_in(lines: Iterable[str], values: Mapping[str, object]) -> Iterator[str]:
    """Repeat each block of lines with the same placeholders, once for each combination of their values."""
    for names, group in itertools.groupby(lines, _find_placeholders):
        block = list(group)
        choices = [_list_choices(values[name]) for name in names]
        for combination in itertools.product(*choices):
            chosen = dict(zip(names, combination, strict=True))
            yield from (line.format_map(chosen) for line in block)


def _find_placeholders(line: str) -> list[str]:
    return list(dict.fromkeys(re.findall(r"{(\w+)", line)))


def _list_choices(value: object) -> Iterable[object]:
    """Return a list's items without duplicates. Any other value is the only choice."""
    return dict.fromkeys(value) if isinstance(value, list) else [value]


def _collect_chains(lines: Iterable[str]) -> tuple[Chain, ...]:
    """Rules and jumps of a chain that no line declares are left out."""
    chains: dict[str, Chain] = {}
    table = FILTER
    for line in lines:
        if line[0] == "*":
            table = line[1:]
        elif line[0] == ":":
            chains[line[1:]] = Chain(line[1:], None, (), table)
        else:
            verb, name, rule = line.split(" ", 2)
            if chain := chains.get(name):
                chains[name] = chain._replace(rules=(*chain.rules, rule))
            elif chain := chains.get(rule.removeprefix("-j ")):
                chains[chain.name] = chain._replace(entered_from=name, position=Position(verb))
    return tuple(chains.values())
