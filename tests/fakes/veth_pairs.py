"""Records veth pairs instead of creating them (plugin/veth_pairs.py)."""

from __future__ import annotations

import asyncio
from collections.abc import Collection

from weave_cli.base.constants import host_link
from weave_cli.base.errors import HostError
from weave_cli.plugin.veth_pairs import VethPairs


class FakeVethPairs(VethPairs):
    """`created`: MAC addresses of the existing pairs, by endpoint. `error`: makes `create` fail."""

    MAC = "02:00:00:00:00:01"

    def __init__(self) -> None:
        self.created: dict[str, str] = {}
        self.deleted: list[str] = []
        self.devices: set[str] = set()
        """Other interfaces on the host."""
        self.error: str | None = None
        self.hangs = False

    async def create(self, endpoint_id: str, mac: str | None, *addresses: int) -> str:
        if self.hangs:
            await asyncio.Event().wait()
        if self.error:
            raise HostError(self.error)
        self.created[endpoint_id] = mac or self.MAC
        return self.created[endpoint_id]

    def exists(self, endpoint_id: str) -> bool:
        return self.is_present(host_link(endpoint_id))

    def is_present(self, name: str) -> bool:
        """Whether the host has that interface. Guest ends are in containers, unless listed in `devices`."""
        return name in self.devices or name in map(host_link, self.created)

    async def list_unknown(self, endpoint_ids: Collection[str]) -> frozenset[str]:
        present = frozenset({*map(host_link, self.created), *self.devices})
        return present.difference(map(host_link, endpoint_ids))

    async def delete(self, device: str) -> None:
        self.devices.discard(device)

    def delete_later(self, endpoint_id: str) -> None:
        self.created.pop(endpoint_id, None)
        self.deleted.append(endpoint_id)
