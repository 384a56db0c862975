"""The interface of the router that the HTTP API uses. Its services raise WeaveError to refuse a request."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING, Any, Protocol

from weave_cli.net.ipv6 import Ipv6Subnets
from weave_cli.router.datapath.exposures import ExposureManager
from weave_cli.router.datapath.isolated_networks import IsolatedNetworkManager
from weave_cli.router.discovery.subsystem import DiscoverySubsystem
from weave_cli.router.dns.service import NameRecordService
from weave_cli.router.expose.subsystem import ExposeSubsystem
from weave_cli.router.ipam.service import AllocatorService
from weave_cli.router.networks.directory import NetworkDirectory
from weave_cli.router.networks.status import NetworkStatus
from weave_cli.router.placements.subsystem import PlacementSubsystem
from weave_cli.router_api.report.reports import Report
from weave_cli.router_api.responses import RejoinResult

if TYPE_CHECKING:
    from weave_cli.router.members.subsystem import MembersSubsystem


class RouterService(Protocol):
    @property
    def instance(self) -> str:
        """An ID that changes at each start of the router, so that clients know to register names again."""

    @property
    def is_ready(self) -> bool: ...
    @property
    def addresses(self) -> AllocatorService | None: ...
    @property
    def names(self) -> NameRecordService | None: ...
    @property
    def discovery(self) -> DiscoverySubsystem: ...
    @property
    def exposures(self) -> ExposureManager: ...
    @property
    def expose(self) -> ExposeSubsystem: ...
    @property
    def isolated_networks(self) -> IsolatedNetworkManager: ...
    @property
    def networks(self) -> NetworkDirectory: ...
    @property
    def network_status(self) -> NetworkStatus: ...
    @property
    def placements(self) -> PlacementSubsystem: ...
    @property
    def ipv6_subnets(self) -> Ipv6Subnets: ...
    @property
    def members(self) -> MembersSubsystem | None: ...
    def report(self) -> Report: ...
    async def connect(self, peers: Sequence[str], *, replace: bool) -> Sequence[str]:
        """Add targets; returns one line for each peer that could not be added."""

    def forget(self, peers: Sequence[str]) -> None: ...
    async def inquire(self, want: str, about: Sequence[str] = ()) -> Sequence[Mapping[str, Any]]:
        """Query every peer. Raises UsageError for an unknown inquiry.

        Returns `name`, `nickname` and `content` of each; no content from Go routers, which do not respond.
        """

    async def rejoin(self) -> RejoinResult:
        """Resolve the conflict that keeps this host out of the mesh."""

    async def leave(self) -> None:
        """Transfer all address ranges to another peer before this router leaves permanently."""
