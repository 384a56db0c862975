"""Reads and changes, through netlink, the chains of iptables-nft that have a rule created with nft.

iptables can add rules to such a chain, but can neither list it nor search it for a rule to delete. We need
only the order of its jumps and final verdicts, so every other rule is described as unknown.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Sequence
from typing import Final, NamedTuple

from weave_cli.host.firewall.nftables import (
    DELETE_RULE,
    FAMILIES,
    GET_CHAINS,
    GET_RULES,
    NETLINK_NETFILTER,
    RULE_CHAIN,
    RULE_EXPRESSIONS,
    RULE_HANDLE,
    SUBSYSTEM,
)
from weave_cli.host.netlink.links import kernel_errors
from weave_cli.host.netlink.netlink_socket import (
    encode_attributes,
    list_objects,
    read_attributes,
    read_text,
    request_batch,
    split_attributes,
)

#: In a listing, this comment and a chain's name precede the lines of `describe_chain`.
INCOMPATIBLE_MARK: Final = "# incompatible chain"
#: Stands for the conditions of a rule, and for any target except another chain.
UNKNOWN: Final = "--unknown"
_PLAIN_DROP: Final = re.compile(r'-A (?!WEAVE)(\S+)( -m comment --comment ("[^"]*"|\S+))? -j DROP')

# From linux/netfilter.h and linux/netfilter/nf_tables.h.
_TABLE: Final = 1
_CHAIN_NAME: Final = 3
_CHAIN_POLICY: Final = 5
_EXPRESSION_NAME: Final = 1
_EXPRESSION_DATA: Final = 2
_EXTENSION_NAME: Final = 1
_IMMEDIATE_DATA: Final = 2
_DATA_VERDICT: Final = 2
_VERDICT_CODE: Final = 1
_VERDICT_CHAIN: Final = 2
_DROP: Final = bytes(4)
_JUMP: Final = (-3).to_bytes(4, "big", signed=True)
_HEADER_SIZE: Final = 4  # struct nfgenmsg

_FAMILY_NUMBERS: Final = {name: number for number, name in FAMILIES.items()}
#: Names of nftables expressions and of iptables extensions.
_WITHOUT_EFFECT: Final = ("counter", "comment")
_LOGGING: Final = frozenset({"log", "LOG", "NFLOG"})


class _Rule(NamedTuple):
    handle: bytes
    text: str


def describe_chain(family: str, table: str, chain: str) -> list[str]:
    """Return the chain in the format of `iptables -S`, with one line for each rule. Raises HostError."""
    policy = _read_policy(family, table, chain)
    return [
        f"{INCOMPATIBLE_MARK} {chain}",
        f"-N {chain}" if policy is None else f"-P {chain} {'DROP' if policy == _DROP else 'ACCEPT'}",
        *(f"-A {chain} {rule.text}" for rule in _read_rules(family, table, chain)),
    ]


def correct_drops(family: str, table: str, listing: Sequence[str]) -> list[str]:
    """iptables 1.8.9 omits lookups in sets, so `ip saddr @set drop` seems to drop all. Raises HostError."""
    lines = list(listing)
    for chain in {match[1] for match in map(_PLAIN_DROP.fullmatch, listing) if match}:
        indexes = (index for index, line in enumerate(listing) if line.startswith(f"-A {chain} "))
        for index, rule in zip(indexes, _read_rules(family, table, chain), strict=False):
            if rule.text == UNKNOWN and _PLAIN_DROP.fullmatch(listing[index]):
                lines[index] = f"-A {chain} {UNKNOWN}"
    return lines


def find_jumps(family: str, table: str, chain: str, target: str) -> list[bytes]:
    """Return the handles of the chain's unconditional jumps to `target`. Raises HostError."""
    return [rule.handle for rule in _read_rules(family, table, chain) if rule.text == f"-j {target}"]


def delete_rules(family: str, table: str, chain: str, handles: Iterable[bytes]) -> None:
    """Delete by handle, because a rule's number changes if another program inserts one. Raises HostError."""
    rules = (_encode(family, table, {RULE_CHAIN: chain, RULE_HANDLE: handle}) for handle in handles)
    messages = [(DELETE_RULE, rule, 0) for rule in rules]
    with kernel_errors(f"change the firewall chain {chain}"):
        request_batch(NETLINK_NETFILTER, SUBSYSTEM, messages, commit=True)


def _read_policy(family: str, table: str, chain: str) -> bytes | None:
    return next((entry.get(_CHAIN_POLICY) for entry in _dump(GET_CHAINS, family, table, chain)), None)


def _read_rules(family: str, table: str, chain: str) -> Iterator[_Rule]:
    for entry in _dump(GET_RULES, family, table, chain):
        expressions = (value for _, value in split_attributes(entry.get(RULE_EXPRESSIONS, b"")))
        yield _Rule(entry[RULE_HANDLE], _describe_rule(map(_describe_expression, expressions)))


def _dump(kind: int, family: str, table: str, chain: str) -> list[dict[int, bytes]]:
    """Return the attributes of one chain, or of its rules. The kernel filters only the dumps of rules."""
    name_key = RULE_CHAIN if kind == GET_RULES else _CHAIN_NAME
    with kernel_errors(f"read the firewall chain {chain}"):
        bodies = list_objects(kind, _encode(family, table, {name_key: chain}), NETLINK_NETFILTER)
    entries = (read_attributes(body[_HEADER_SIZE:]) for body in bodies)
    return [
        entry for entry in entries if (read_text(entry[_TABLE]), read_text(entry[name_key])) == (table, chain)
    ]


def _describe_rule(expressions: Iterable[str]) -> str:
    match [expression for expression in expressions if expression not in _WITHOUT_EFFECT]:
        case [verdict] if verdict.startswith("-"):
            return verdict
        case ["reject" | "REJECT"]:
            return "-j REJECT"
        case [name] | ["limit", name] if name in _LOGGING:
            return "-j LOG"
        case [*_, verdict] if verdict.startswith("-") and verdict != "-j DROP":
            return f"{UNKNOWN} {verdict}"
        case _:
            return UNKNOWN


def _describe_expression(expression: bytes) -> str:
    """Return a drop or a jump as iptables prints it, and otherwise the expression's or extension's name."""
    attributes = read_attributes(expression)
    name = read_text(attributes.get(_EXPRESSION_NAME))
    data = read_attributes(attributes.get(_EXPRESSION_DATA, b""))
    if name in ("match", "target"):
        return read_text(data.get(_EXTENSION_NAME))
    if name == "immediate":
        verdict = read_attributes(read_attributes(data[_IMMEDIATE_DATA]).get(_DATA_VERDICT, b""))
        if target := read_text(verdict.get(_VERDICT_CHAIN)):
            return f"-j {target}" if verdict[_VERDICT_CODE] == _JUMP else f"-g {target}"
        if verdict.get(_VERDICT_CODE) == _DROP:
            return "-j DROP"
    return name


def _encode(family: str, table: str, attributes: dict[int, bytes | str]) -> bytes:
    return bytes((_FAMILY_NUMBERS[family], 0, 0, 0)) + encode_attributes({_TABLE: table, **attributes})
