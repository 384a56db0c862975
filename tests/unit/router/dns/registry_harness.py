"""A name registry with a fake directory and channel."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import Any

from tests.fakes.directory import FakeDirectory
from weave_cli.base.peer_names import PeerName, parse_peer_name
from weave_cli.net.addresses import parse_address
from weave_cli.router.dns.registry.entries import NameEntry
from weave_cli.router.dns.registry.gossip import NameGossip, decode_message, encode_message
from weave_cli.router.dns.registry.registry import NameRegistry
from weave_cli.router.mesh.gossip import GossipData

US, OTHER, THIRD, UNKNOWN = (PeerName(0x7A0000000000 + number) for number in (1, 2, 3, 9))
NOW = 1_700_000_000.5


@dataclass
class FakeChannel:
    """Records what was sent."""

    broadcasts: list[list[NameEntry]] = field(default_factory=list)
    gossiped: list[list[NameEntry]] = field(default_factory=list)

    def unicast(self, destination: PeerName, data: bytes) -> bool:
        raise AssertionError("the nameserver never unicasts")

    def broadcast(self, data: GossipData) -> None:
        self.broadcasts.append(list(decode_message(data.encode(NOW))[1]))

    def gossip(self, data: GossipData) -> None:
        """Only entries that were pending; periodic gossip is sent by the node."""
        self.gossiped.append(list(decode_message(data.encode(NOW))[1]))


@dataclass
class RegistryHarness:
    """A registry with its fake directory and channel."""

    directory: FakeDirectory
    channel: FakeChannel
    registry: NameRegistry

    def take(self) -> list[list[NameEntry]]:
        """Return and clear the recorded broadcasts."""
        taken, self.channel.broadcasts = self.channel.broadcasts, []
        return taken

    def gossip(self, *entries: NameEntry, now: float = NOW) -> list[NameEntry] | None:
        return entries_of(self.registry.on_gossip(encode_message(int(now), entries), now))


def make_harness(name: PeerName = US) -> RegistryHarness:
    directory = FakeDirectory({US: "one", OTHER: "two", THIRD: "three"})
    harness = RegistryHarness(
        directory, FakeChannel(), NameRegistry(name=name, domain="weave.local.", directory=directory)
    )
    harness.registry.channel = harness.channel
    return harness


def entries_of(data: NameGossip | None) -> list[NameEntry] | None:
    return None if data is None else sorted(data.entries.values(), key=lambda entry: entry.identity)


def entry(name: str = "web", *, origin: PeerName = US, container: str = "c1", address: int = 1) -> NameEntry:
    return NameEntry(container_id=container, origin=origin, address=address, hostname=f"{name}.weave.local.")


def entry_of(fields: dict[str, Any]) -> NameEntry:
    return NameEntry(
        container_id=fields["ContainerID"],
        origin=parse_peer_name(fields["Origin"]),
        address=parse_address(fields["Addr"]),
        hostname=fields["Hostname"],
        version=fields["Version"],
        tombstone=fields["Tombstone"],
    )
