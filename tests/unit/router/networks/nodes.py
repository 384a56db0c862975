"""A node with the channel for shared networks."""

from __future__ import annotations

from tests.fakes.directory import FakeDirectory
from tests.unit.router.networks.updates import US, A, B, RecordingChannel
from weave_cli.router.networks.channel import NetworkChannel


class Node:
    """A channel that knows the peers A and B."""

    def __init__(self) -> None:
        self.changes = 0
        self.is_owner_away = False
        self.recorder = RecordingChannel()
        self.directory = FakeDirectory({US: "us", A: "a", B: "b"})
        self.channel = NetworkChannel(
            US,
            self.directory,
            on_change=self._count,
            on_defined=lambda: None,
            is_owner_away=lambda: self.is_owner_away,
        )
        self.channel.channel = self.recorder

    def _count(self) -> None:
        self.changes += 1
