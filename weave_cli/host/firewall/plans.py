"""Plans the input for `iptables-restore` that repairs or removes our chains. No I/O."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence

from weave_cli.host.firewall.chains import Chain
from weave_cli.host.firewall.placement import Position, place_jump, read_chain
from weave_cli.host.firewall.rules import FILTER


def plan_repair(listing: Sequence[str], chains: Iterable[Chain], table: str = FILTER) -> list[str]:
    """Return the input for `iptables-restore --noflush` that repairs our part of a table, if necessary.

    `listing` is the output of `iptables -S` for that table.
    """
    lines: list[str] = []
    built_in: dict[str, list[str]] = {}
    for chain in in_table(chains, table):
        if f"-N {chain.name}" not in listing or chain.rules != tuple(read_chain(listing, chain.name)):
            # Declaring a chain also flushes it.
            lines.insert(0, f":{chain.name} - [0:0]")
            lines += (f"-A {chain.name} {rule}" for rule in chain.rules)
        if (parent := chain.entered_from) is None:
            continue
        jump = f"-j {chain.name}"
        before = built_in.get(parent) or read_chain(listing, parent)
        built_in[parent] = after = place_jump(before, jump, chain.position, listing)
        if after != before:
            lines += [f"-D {parent} {jump}"] * before.count(jump)
            if after[-1] == jump and chain.position is not Position.FIRST:
                lines.append(f"-A {parent} {jump}")
            else:
                lines.append(f"-I {parent} {after.index(jump) + 1} {jump}")
    return _as_transaction(table, lines)


def list_differences(listing: Sequence[str], chains: Iterable[Chain], table: str = FILTER) -> list[str]:
    """Return the rules that `plan_repair` adds, moves or deletes, without those that it only writes again."""
    plan = plan_repair(listing, chains, table)
    flushed = tuple(f"-A {line[1:].split()[0]} " for line in plan if line.startswith(":"))
    present = [line for line in listing if line.startswith(flushed)]
    missing = [line for line in plan if line.startswith("-") and line not in present]
    surplus = [f"-D{line[2:]}" for line in present if line not in plan]
    return [*missing, *surplus] or plan  # only the order within a chain is wrong


def plan_removal(listing: Sequence[str], chains: Iterable[Chain], table: str = FILTER) -> list[str]:
    """Return the input for `iptables-restore` that removes these chains from a table, if present."""
    lines: list[str] = []
    for chain in in_table(chains, table):
        if chain.entered_from is not None:
            jump = f"{chain.entered_from} -j {chain.name}"
            lines += [f"-D {jump}"] * listing.count(f"-A {jump}")
        if f"-N {chain.name}" in listing:
            lines += [f"-F {chain.name}", f"-X {chain.name}"]
    return _as_transaction(table, lines)


def in_table(chains: Iterable[Chain], table: str) -> Iterator[Chain]:
    return (chain for chain in chains if chain.table == table)


def _as_transaction(table: str, lines: list[str]) -> list[str]:
    return [f"*{table}", *lines, "COMMIT"] if lines else []
