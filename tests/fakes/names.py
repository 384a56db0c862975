"""A fake NameSource for tests of weaveDNS."""

from __future__ import annotations

from dataclasses import dataclass, field

from weave_cli.router.dns.registry.filters import Subnets


@dataclass
class FakeNames:
    """Absolute names with their addresses. Increment `generation` after each change."""

    addresses: dict[str, list[int]] = field(default_factory=dict)
    hostnames: dict[int, str] = field(default_factory=dict)
    generation: int = 0

    def lookup(self, name: str, subnets: Subnets | None = ()) -> list[int]:
        return self.addresses.get(name.lower(), [])

    def reverse(self, address: int) -> str | None:
        return self.hostnames.get(address)
