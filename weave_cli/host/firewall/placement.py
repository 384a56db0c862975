"""Where the jumps to our chains belong among the rules of other programs. No I/O."""

from __future__ import annotations

import re
from collections.abc import Sequence
from enum import Enum
from typing import Final

_COMMENT: Final = re.compile(r'-m comment --comment ("(\\.|[^"\\])*"|\S+) ')
_DROPS_ALL: Final = re.compile(r"-j (DROP|REJECT)( |$)")
_LOGS_ALL: Final = re.compile(r"(-m limit( --\S+ \S+)* )?-j (NF)?LOG( |$)")
#: These chains implement `ufw default`.
_UFW_POLICY: Final = re.compile(r"-j ufw6?-(after-logging|reject|track)-")


class Position(Enum):
    """The values are the verbs in rules.py."""

    FIRST = "-I"
    ANYWHERE = "-A"
    BEFORE_POLICY = "-L"


def read_chain(listing: Sequence[str], chain: str) -> list[str]:
    """Return a chain's rules, without `-A CHAIN`, from the output of `iptables -S`."""
    prefix = f"-A {chain} "
    return [line.removeprefix(prefix) for line in listing if line.startswith(prefix)]


def place_jump(rules: list[str], jump: str, position: Position, listing: Sequence[str]) -> list[str]:
    """Return the rules of a built-in chain with the jump in its place. `listing` is the whole table."""
    if position is Position.ANYWHERE and rules.count(jump) == 1:
        return rules
    others = [rule for rule in rules if rule != jump]
    match position:
        case Position.FIRST:
            index = 0
        case Position.ANYWHERE:
            index = len(others)
        case Position.BEFORE_POLICY:
            index = _find_policy([_COMMENT.sub("", rule) for rule in others], listing)
    return [*others[:index], jump, *others[index:]]


def _find_policy(rules: Sequence[str], listing: Sequence[str]) -> int:
    """Return the index of the rules that log and drop whatever is left; the end if there are none."""
    # A rule that also blocks Docker's networks is not a mere default.
    start = max((index + 1 for index, rule in enumerate(rules) if "-j DOCKER" in rule), default=0)
    end = next((index for index in range(start, len(rules)) if _drops_all(rules[index], listing)), len(rules))
    while end > start and _may_follow_us(rules[end - 1]):
        end -= 1
    return end


def _may_follow_us(rule: str) -> bool:
    return bool(_LOGS_ALL.match(rule) or _UFW_POLICY.match(rule)) or rule == "-j WEAVE-DNS-GUARD"


def _drops_all(rule: str, listing: Sequence[str]) -> bool:
    """Whether the rule drops every packet, by itself or through a chain that only logs before that."""
    if jump := re.fullmatch(r"-[jg] (\S+)", rule):
        inner = (_COMMENT.sub("", line) for line in read_chain(listing, jump[1]))
        rule = next((line for line in inner if not _LOGS_ALL.match(line)), rule)
    return bool(_DROPS_ALL.match(rule))
