"""Rules that pass or drop Ethernet frames, and their translation to classic BPF. No I/O.

    (when(IS_ARP, PASS), require(IS_IPV4, IPV4_TTL.equals(255)))

Rules apply in order until one gives an action; a frame that gets none passes. A frame that is too short for a
header that a rule reads is dropped, whereas BPF by itself would pass it. frame_fields.py names the fields.
"""

from __future__ import annotations

import struct
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from enum import Enum
from typing import Final, NamedTuple

from weave_cli.net.addresses import Cidr

# From linux/filter.h.
_LOAD_BY_SIZE: Final = {4: 0x20, 2: 0x28, 1: 0x30}
_LOAD_LENGTH: Final = 0x80
_AND: Final = 0x54
_IF_EQUAL: Final = 0x15
_IF_AT_LEAST: Final = 0x35
_IF_ANY_BIT: Final = 0x45
_RETURN: Final = 0x06
#: struct sock_filter: operation, instructions to skip if true and if false, operand.
_INSTRUCTION: Final = struct.Struct("=HBBI")


class FilterAction(Enum):
    """The values are TC_ACT_UNSPEC, which continues with the next filter, and TC_ACT_SHOT."""

    PASS = 0xFFFFFFFF
    DROP = 2


PASS: Final = FilterAction.PASS
DROP: Final = FilterAction.DROP


class Field(NamedTuple):
    """A big-endian number at a fixed place in a frame. All values are in bytes."""

    offset: int
    size: int
    header_end: int = 0
    """The length that a frame needs to have this field's header; 0 if every frame has it."""

    def equals(self, *values: int) -> Condition:
        """The field has one of these values."""
        return any_of(*(self.has_prefix(value, 8 * self.size) for value in values))

    def is_in(self, subnet: Cidr) -> Condition:
        return self.has_prefix(subnet.address, subnet.prefix_len)

    def has_prefix(self, value: int, prefix_len: int) -> Condition:
        """The field's first `prefix_len` bits are those of the value."""
        return all_of(*self._compare_words(value.to_bytes(self.size, "big"), prefix_len))

    def has_any_bit(self, bits: int) -> Condition:
        return _Comparison(self, _IF_ANY_BIT, bits)

    def _compare_words(self, value: bytes, prefix_len: int) -> Iterator[_Comparison]:
        """Split a comparison into parts of up to 32 bits, the size of BPF's register."""
        for start in range(0, (prefix_len + 7) // 8, 4):
            word = value[start : start + 4]
            part = self._replace(offset=self.offset + start, size=len(word))
            ignored_bits = max(0, 8 * (start + len(word)) - prefix_len)
            mask = (1 << 8 * len(word)) - (1 << ignored_bits)
            yield _Comparison(
                part, _IF_EQUAL, int.from_bytes(word, "big") & mask, mask if ignored_bits else 0
            )


class _Comparison(NamedTuple):
    field: Field
    operation: int
    value: int
    mask: int = 0
    """The bits to compare; 0 for all."""


class _AllOf(NamedTuple):
    conditions: Sequence[Condition]


class _NoneOf(NamedTuple):
    conditions: Sequence[Condition]


class _Block(NamedTuple):
    condition: Condition
    rules: Rules


Condition = _Comparison | _AllOf | _NoneOf
Rule = FilterAction | _Block
Rules = Sequence[Rule]


def all_of(*conditions: Condition) -> Condition:
    return _AllOf(conditions)


def none_of(*conditions: Condition) -> Condition:
    return _NoneOf(conditions)


def any_of(*conditions: Condition) -> Condition:
    return none_of(none_of(*conditions))


def when(condition: Condition, *rules: Rule) -> Rule:
    """Apply the rules if the condition holds. If they give no action, continue with the next rule."""
    return _Block(condition, rules)


def require(*conditions: Condition) -> Rule:
    """Drop the frame unless all conditions hold."""
    return when(none_of(all_of(*conditions)), DROP)


@dataclass(eq=False)
class _Branch:
    comparison: _Comparison
    if_true: _Step
    if_false: _Step


_Step = _Branch | FilterAction


class _FlowGraph:
    """Rules as branches. It is built from the end, so `branches` lists each one before those it leads to."""

    def __init__(self, rules: Rules) -> None:
        self.branches: list[_Branch] = []
        self.start = self._add_rules(rules, PASS)

    def _add_rules(self, rules: Rules, following: _Step) -> _Step:
        for rule in reversed(rules):
            if isinstance(rule, FilterAction):
                following = rule
            else:
                body = self._add_rules(rule.rules, following)
                following = self._add_condition(rule.condition, body, following)
        return following

    def _add_condition(self, condition: Condition, if_true: _Step, if_false: _Step) -> _Step:
        if isinstance(condition, _Comparison):
            self.branches.insert(0, _Branch(condition, if_true, if_false))
            return self.branches[0]
        following = if_true
        for part in reversed(condition.conditions):
            if isinstance(condition, _AllOf):
                following = self._add_condition(part, following, if_false)
            else:
                following = self._add_condition(part, if_false, following)
        return following


class _Instruction(NamedTuple):
    """An instruction whose jumps are not resolved yet. A target of None is the next instruction."""

    operation: int
    operand: int = 0
    if_true: _Step | None = None
    if_false: _Step | None = None


def compile_rules(rules: Rules) -> list[bytes]:
    """Return the instructions of a classic BPF program that returns the value of the rules' action."""
    graph = _FlowGraph(rules)
    instructions: list[_Instruction] = []
    positions: dict[_Step, int] = {}
    # For each reachable step, the frame length that all paths to it have checked.
    checked: dict[_Step, int] = {graph.start: 0}
    for branch in graph.branches:
        if branch in checked:
            positions[branch] = len(instructions)
            instructions += _compile_branch(branch, checked[branch])
            length = max(checked[branch], branch.comparison.field.header_end)
            for target in (branch.if_true, branch.if_false):
                checked[target] = min(length, checked.get(target, length))
    for action in (graph.start,) if isinstance(graph.start, FilterAction) else FilterAction:
        positions[action] = len(instructions)
        instructions.append(_Instruction(_RETURN, action.value))
    program = []
    for following, (operation, operand, *targets) in enumerate(instructions, 1):
        jumps = (0 if target is None else positions[target] - following for target in targets)
        program.append(_INSTRUCTION.pack(operation, *jumps, operand))
    return program


def _compile_branch(branch: _Branch, checked_length: int) -> Iterator[_Instruction]:
    field, operation, value, mask = branch.comparison
    if field.header_end > checked_length:
        yield _Instruction(_LOAD_LENGTH)
        yield _Instruction(_IF_AT_LEAST, field.header_end, if_false=DROP)
    yield _Instruction(_LOAD_BY_SIZE[field.size], field.offset)
    if mask:
        yield _Instruction(_AND, mask)
    yield _Instruction(operation, value, branch.if_true, branch.if_false)
