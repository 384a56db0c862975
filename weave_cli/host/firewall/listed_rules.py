"""Parses the output of `iptables -S`, and finds the rules that drop a port by its number. No I/O.

These are only suspects: a probe decides whether packets really get that far.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass
from ipaddress import ip_address, ip_network
from typing import Final, NamedTuple

from weave_cli.host.firewall.probe_results import Port

#: Comments and log prefixes can contain anything, including what looks like an option.
_FREE_TEXT: Final = re.compile(r' (?:-m comment --comment|--\S+(?= ")) (?:"(?:\\.|[^"\\])*"|\S+)')
_QUOTED_VALUE: Final = re.compile(r' --\S+ "(?:\\.|[^"\\])*"')
_OPTION: Final = re.compile(r" (! )?(--?[a-z][\w-]*)(?: (?![!-])(\S+))?")
_PORT_RANGE: Final = re.compile(r"([0-9]+)(?::([0-9]+))?")
_DESTINATION_PORTS: Final = ("--dport", "--dports")
_SOURCE_PORTS: Final = ("--sport", "--sports")
#: A rule with no other options applies to all packets of its protocol and ports.
_PLAIN_OPTIONS: Final = frozenset({"-p", "-m", "-j", *_DESTINATION_PORTS, *_SOURCE_PORTS})
#: Stands for the port that another host connects from.
_CLIENT_PORT: Final = 50000


@dataclass(frozen=True, slots=True, kw_only=True)
class Rule:
    chain: str
    number: int
    """Its position in the chain, from 1."""
    text: str
    options: dict[str, str]
    """Values by option. A negated option starts with `!`."""

    @property
    def drops(self) -> bool:
        return self.options.get("-j") in ("DROP", "REJECT")

    @property
    def always_accepts(self) -> bool:
        return self.options.get("-j") == "ACCEPT" and self.options.keys() <= _PLAIN_OPTIONS

    @property
    def peer_option(self) -> str:
        """The option that matches the other host's address."""
        return "-d" if self.chain == "OUTPUT" else "-s"

    @property
    def names_peers(self) -> bool:
        return self.peer_option in self.options or f"!{self.peer_option}" in self.options

    def applies_to(self, peer: str) -> bool:
        """Whether the rule's addresses include this host, or all hosts if `peer` is empty."""
        if not self.names_peers:
            return True
        is_negated = self.peer_option not in self.options
        subnet = self.options[f"!{self.peer_option}" if is_negated else self.peer_option]
        with suppress(ValueError):
            return (ip_address(peer) in ip_network(subnet)) != is_negated
        return False

    def names_port(self, port: Port, options: Sequence[str] = _DESTINATION_PORTS) -> bool:
        protocol, number = port
        ranges = ",".join(self.options.get(option, "") for option in options)
        return self.options.get("-p") == protocol and any(
            int(first) <= number <= int(last or first) for first, last in _PORT_RANGE.findall(ranges)
        )


class Blocker(NamedTuple):
    """A rule that drops the packets to a port, or the replies from it."""

    rule: Rule
    port: Port
    drops_replies: bool = False


def split_listing(output: str) -> list[str]:
    """Return one line for each rule, although a comment or log prefix may contain line breaks."""
    joined = _QUOTED_VALUE.sub(lambda match: match[0].replace("\n", " "), output)
    return [line for line in joined.split("\n") if line]


def parse_rules(listing: Iterable[str]) -> Iterator[Rule]:
    counts = Counter[str]()
    for line in listing:
        if match := re.match(r"-A (\S+)", line):
            chain = match[1]
            counts[chain] += 1
            found = _OPTION.findall(_FREE_TEXT.sub("", line[match.end() :]))
            options = {negation.strip() + option: value for negation, option, value in found}
            yield Rule(chain=chain, number=counts[chain], text=line, options=options)


def matches_interface(pattern: str, interface: str) -> bool:
    return interface.startswith(pattern[:-1]) if pattern.endswith("+") else interface == pattern


def find_blockers(listing: Iterable[str], chain: str, ports: Iterable[Port], peer: str) -> Iterator[Blocker]:
    """Yield for each port the first rule that drops it, unless an earlier one accepts it."""
    rules = _list_applicable(listing, chain, peer)
    for port in ports:
        for rule in (rule for rule in rules if rule.names_port(port)):
            if rule.drops:
                yield Blocker(rule, port)
            if rule.drops or rule.always_accepts:
                break


def find_reply_blocker(listing: Iterable[str], port: Port, peer: str) -> Blocker | None:
    """Find a rule in OUTPUT that drops the replies to hosts that connect to a TCP port."""
    for rule in _list_applicable(listing, "OUTPUT", peer):
        states = rule.options.get("--ctstate") or rule.options.get("--state") or ""
        matches_replies = "ESTABLISHED" in states or rule.names_port(port, _SOURCE_PORTS)
        if matches_replies and rule.options.get("-j") == "ACCEPT":
            break
        if rule.drops and rule.names_port(("tcp", _CLIENT_PORT)) and (matches_replies or not states):
            return Blocker(rule, port, drops_replies=True)
    return None


def _list_applicable(listing: Iterable[str], chain: str, peer: str) -> list[Rule]:
    return [rule for rule in parse_rules(listing) if rule.chain == chain and rule.applies_to(peer)]
