"""A fake NameSource for tests of weaveDNS."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, field

from weave_cli.base.clock import read_steady
from weave_cli.router.dns.records.resolver import NameResolver
from weave_cli.router.dns.records.table import RecordTable
from weave_cli.router.dns.registry.filters import Subnets
from weave_cli.router.dns.registry.previous_names import RecoveringNames
from weave_cli.router.dns.registry.registry import NameRegistry
from weave_cli.router.dns.registry.resolution import Client, Question, Resolution, ReverseName


@dataclass
class FakeNames:
    """Absolute names with their addresses. Increment `generation` after each change."""

    addresses: dict[str, list[int]] = field(default_factory=dict)
    hostnames: dict[int, str] = field(default_factory=dict)
    generation: int = 0

    def resolve(self, question: Question, find_client: Callable[[], Client]) -> Resolution:
        addresses = self.addresses.get(question.name.lower())
        return Resolution([*filter(question.wants, addresses)] if addresses else None)

    def reverse(self, address: int, find_client: Callable[[], Client]) -> ReverseName:
        return ReverseName(self.hostnames.get(address))


def make_resolver(registry: NameRegistry, records: RecordTable | None = None) -> NameResolver:
    """The resolver of a router that has no names to recover."""
    return NameResolver(registry, RecoveringNames(registry, [], read_steady), records or RecordTable())


def lookup(table: NameRegistry, name: str, subnets: Subnets = ()) -> list[int]:
    """The addresses that a client in these subnets gets for a name; duplicates are possible."""
    return [entry.address for entry in table.select(table.find(name), subnets)]
