"""Allocates this host's address on each isolated network."""

from __future__ import annotations

import asyncio
from collections.abc import Collection
from contextlib import suppress
from typing import Final

from weave_cli.base.constants import EXPOSE_OWNER
from weave_cli.base.errors import RouterError
from weave_cli.net.addresses import Cidr
from weave_cli.net.network_definition import Definition, read_subnet
from weave_cli.router.ipam.service import AllocatorService
from weave_cli.router.networks.placement import shift
from weave_cli.router_api.error_reasons import RequestRefusedError
from weave_cli.router_api.exhaustion import describe_unreachable_owners

#: Followed by the network's name. A plain `weave hide` must not release these addresses.
_OWNER_PREFIX: Final = f"{EXPOSE_OWNER}:"
_TIMEOUT_S: Final = 15.0


class HostAddresses:
    """Records each address under its counterpart in the address range, like those of containers."""

    def __init__(self, allocator: AllocatorService | None) -> None:
        self._allocator = allocator

    def find(self, name: str, definition: Definition) -> Cidr | None:
        """Return the address that the allocator has recorded for this host."""
        owned = self._allocator.lookup(_OWNER_PREFIX + name, definition.reserved) if self._allocator else ()
        if not owned:
            return None
        return Cidr(owned[0].address + _find_offset(definition), definition.reserved.prefix_len)

    async def obtain(self, name: str, definition: Definition, preferred: Cidr | None) -> Cidr:
        """Return the recorded address, or else allocate one. Raises RouterError."""
        if cidr := self.find(name, definition):
            return cidr
        if self._allocator is None:
            raise RouterError("the address allocator is disabled")
        owner = _OWNER_PREFIX + name
        if owner in self._allocator.owned():  # the network was recreated with another subnet
            self._allocator.delete(owner)
        with suppress(TimeoutError):
            async with asyncio.timeout(_TIMEOUT_S):
                if preferred and preferred.subnet == read_subnet(definition.subnet):
                    allocated = shift(preferred, -_find_offset(definition))
                    with suppress(RequestRefusedError):
                        await self._allocator.claim(owner, allocated, is_in_use=False, is_container=False)
                await self._allocator.allocate(owner, definition.reserved, is_container=False)
        if cidr := self.find(name, definition):
            return cidr
        hosts = self._allocator.list_unreachable_owners(definition.reserved)
        advice = describe_unreachable_owners(hosts) if hosts else "see 'weave status ipam'"
        raise RouterError(f"no address is available on network {name}: {advice}")

    def release_others(self, names: Collection[str]) -> None:
        """Release the addresses on all networks but these."""
        if self._allocator is not None:
            for owner in self._allocator.owned():
                if owner.startswith(_OWNER_PREFIX) and owner.removeprefix(_OWNER_PREFIX) not in names:
                    self._allocator.delete(owner)


def _find_offset(definition: Definition) -> int:
    return read_subnet(definition.subnet).address - definition.reserved.address
