"""Records veth pairs instead of creating them (plugin/veth_pairs.py)."""

from __future__ import annotations

import asyncio
from collections.abc import Collection

from weave_cli.base.errors import HostError
from weave_cli.plugin.protocol import host_link
from weave_cli.plugin.veth_pairs import VethPairs


class FakeLinks(VethPairs):
    """`made`: MAC addresses of the pairs that are there; `problem`: what the next one fails with."""

    MAC = "02:00:00:00:00:01"

    def __init__(self) -> None:
        self.made: dict[str, str] = {}
        self.deleted: list[str] = []
        self.devices: set[str] = set()
        """Others that are there."""
        self.problem: str | None = None
        self.hangs = False

    async def create(self, endpoint_id: str, mac: str | None, *addresses: int) -> str:
        if self.hangs:
            await asyncio.Event().wait()
        if self.problem:
            raise HostError(self.problem)
        self.made[endpoint_id] = mac or self.MAC
        return self.made[endpoint_id]

    async def ensure_guest(self, endpoint_id: str) -> None:
        pass

    def is_present(self, name: str) -> bool:
        """Does the host have an interface of that name? Guest ends are in containers, unless in `devices`."""
        return name in self.devices or name in map(host_link, self.made)

    async def list_unknown(self, endpoint_ids: Collection[str]) -> frozenset[str]:
        return self.without({*map(host_link, self.made), *self.devices}, endpoint_ids)

    def without(self, devices: Collection[str], endpoint_ids: Collection[str]) -> frozenset[str]:
        return frozenset(devices).difference(map(host_link, endpoint_ids))

    async def delete(self, device: str) -> None:
        self.devices.discard(device)

    def delete_later(self, endpoint_id: str) -> None:
        self.made.pop(endpoint_id, None)
        self.deleted.append(endpoint_id)
