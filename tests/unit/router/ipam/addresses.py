"""The address service of a single host."""

from __future__ import annotations

import asyncio
from pathlib import Path

from tests.fakes.real_router import US as ROUTER
from tests.fakes.real_router import ApiRouter
from weave_cli.net.addresses import Range, parse_cidr
from weave_cli.net.ipam_init import IpamInit
from weave_cli.net.network_definition import Definition
from weave_cli.router.ipam.service import AllocatorService
from weave_cli.router.networks.hazards import Hazard

SHOP = Definition(version=5, subnet="10.48.8.0/24", allocated_from="10.32.8.0/24")
INSIDE = Definition(version=4, subnet="10.32.9.0/24")


class Addresses:
    """A router that owns the whole range, and the networks that it knows."""

    def __init__(self, path: Path) -> None:
        self.networks = [SHOP, INSIDE]
        self.unsafe = Range(0, 0)
        self.router = ApiRouter(path, setup=IpamInit(seeds=(ROUTER,)))
        self.service = AllocatorService(
            self.router.allocator,
            self.router.clock,
            self.router.pump,
            list_networks=lambda: self.networks,
            find_hazard=self.find_hazard,
            find_refusal=lambda _: "",
        )
        self.router.addresses = self.service

    def find_hazard(self, address: int, offset: int) -> Hazard | None:
        return Hazard(self.unsafe, "may be in use on host2") if address in self.unsafe else None

    def allocate(self, subnet: str) -> str:
        return str(asyncio.run(self.service.allocate("_", parse_cidr(subnet), is_container=False)))

    def claim(self, cidr: str, ident: str = "_") -> None:
        wanted = parse_cidr(cidr)
        claim = self.service.claim(ident, wanted, is_in_use=False, is_container=False)
        assert asyncio.run(claim)

    def owned(self) -> dict[str, list[str]]:
        """The addresses as the API reports them."""
        return {ident: list(map(str, cidrs)) for ident, cidrs in self.service.owned().items()}

    def allocated(self) -> set[str]:
        """The addresses as the allocator records them."""
        return {str(cidr) for cidrs in self.router.allocator.owned().values() for cidr in cidrs}
