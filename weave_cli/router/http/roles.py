"""The router as the HTTP API sees it. Its services refuse with WeaveErrors."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any, Protocol

from weave_cli.net.ipv6 import Ipv6Subnets
from weave_cli.router.datapath.exposures import ExposureManager
from weave_cli.router.datapath.isolated_networks import IsolatedNetworkManager
from weave_cli.router.dns.service import NameRecordService
from weave_cli.router.ipam.service import AllocatorService
from weave_cli.router.networks.directory import NetworkDirectory
from weave_cli.router_api.rejoin_contract import Rejoined
from weave_cli.router_api.report.reports import Report


class RouterService(Protocol):
    """The whole router, as the API sees it."""

    @property
    def instance(self) -> str:
        """Changes with every start of the process, so that clients know when to register names again."""

    @property
    def is_ready(self) -> bool: ...
    @property
    def addresses(self) -> AllocatorService | None: ...
    @property
    def names(self) -> NameRecordService | None: ...
    @property
    def exposures(self) -> ExposureManager: ...
    @property
    def isolated_networks(self) -> IsolatedNetworkManager: ...
    @property
    def networks(self) -> NetworkDirectory: ...
    @property
    def ipv6_subnets(self) -> Ipv6Subnets: ...
    def report(self) -> Report: ...
    async def connect(self, peers: Sequence[str], *, replace: bool) -> Sequence[str]:
        """Add targets; returns one line for each peer that could not be added."""

    def forget(self, peers: Sequence[str]) -> None: ...
    async def inquire(self, want: str, about: Sequence[str] = ()) -> Sequence[Mapping[str, Any]]:
        """Ask every peer; raises UsageError for an unknown request.

        Returns `name`, `nickname` and `content` of each; no content from Go routers, which do not answer.
        """

    async def rejoin(self) -> Rejoined:
        """Resolve what keeps this host out of the mesh."""

    async def leave(self) -> None:
        """Give all our space to another peer before this router goes for good."""
