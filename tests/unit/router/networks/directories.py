"""A router with a directory of shared networks."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from typing import Any, cast
from unittest.mock import AsyncMock

from tests.fakes.directory import FakeDirectory
from tests.fakes.router_disk import MemoryStore
from tests.unit.router.networks.updates import US, A, RecordingChannel
from weave_cli.net.addresses import Cidr, parse_cidr
from weave_cli.router.networks.channel import NetworkChannel
from weave_cli.router.networks.directory import NetworkDirectory
from weave_cli.router.networks.former_blocks import FormerBlocks
from weave_cli.router.networks.placement import SubnetSurvey
from weave_cli.router_api.shared_networks import NetworkRequest

RANGE = parse_cidr("10.32.0.0/12")


class Router:
    """The network directory and channel of one router."""

    def __init__(
        self,
        store: MemoryStore | None = None,
        whole: Cidr | None = RANGE,
        default: Cidr | None = None,
        free: Sequence[str] = (),
    ) -> None:
        """free: blocks outside the range that are free on all hosts."""
        survey = SubnetSurvey(free_blocks=tuple(map(parse_cidr, free)))
        self.store = store or MemoryStore()
        self.peers = FakeDirectory({US: "host1", A: "host2"})
        self.channel = NetworkChannel(
            US,
            self.peers,
            on_change=lambda: None,
            on_defined=lambda: self.directory.save(),
            is_owner_away=lambda: False,
        )
        self.channel.channel = RecordingChannel()
        self.directory = NetworkDirectory(
            self.channel,
            cast(Any, self.store),
            FormerBlocks(list, lambda peer: True),
            whole=whole,
            default=default or whole,
            nickname_of=self.peers.nickname_of,
            clock=lambda: 1000.0,
            pump=lambda: None,
            survey=AsyncMock(return_value=survey),
            find_mtu=lambda: None,
        )
        self.directory.restore()

    def create(self, name: str, subnet: str = "") -> str:
        creation = self.directory.create(name, NetworkRequest(subnet=subnet or ""))
        return asyncio.run(creation)

    def active(self) -> Sequence[tuple[str, str]]:
        return [
            (entry.name, entry.definition.subnet)
            for entry in self.directory.networks()
            if not entry.definition.is_removed
        ]
