"""What all subsystems of a router have in common: their shared state, and their base class."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Collection, Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from weave_cli.base.clock import ToUnix
from weave_cli.base.peer_names import PeerName
from weave_cli.daemon.router_options import RouterOptions
from weave_cli.net.network_limit import NetworkLimit
from weave_cli.router.mesh.gossip import Gossiper
from weave_cli.router.mesh.node import MeshNode
from weave_cli.router.pump import Pump, TimerSource
from weave_cli.router_api.report.reports import Report
from weave_cli.store.database import Store

#: Computes the response to an inquiry, given its arguments.
InquiryHandler = Callable[[Sequence[str]], Awaitable[Mapping[str, Any]]]


@dataclass(frozen=True, slots=True, kw_only=True)
class RouterContext:
    """The state that all subsystems share, and the first argument of their constructors."""

    options: RouterOptions
    name: PeerName
    #: Identifies this run of the router.
    uid: int
    #: True after a restart or with `--resume`: containers may already be using the network.
    resumes: bool
    #: The steady clock: every `now` and every timer.
    clock: Callable[[], float]
    to_unix: ToUnix
    store: Store
    node: MeshNode
    pump: Pump
    #: What `--only-networks` lets other hosts reach.
    limit: NetworkLimit

    def unix_time(self) -> float:
        return self.to_unix(self.clock())


class Subsystem:
    """What a subsystem brings to the router. Subclasses set or override the parts that they have."""

    channels: Mapping[str, Gossiper] = {}
    #: What these channels say must hold after a power failure, so it never precedes the commit.
    stored_channels: Collection[str] = ()
    timers: Sequence[TimerSource] = ()
    inquiry_topics: Mapping[str, InquiryHandler] = {}

    def add_to(self, report: Report) -> None:
        """Add this subsystem's fields to the report. Text that peers control must be escaped."""

    def peers_forgotten(self, names: frozenset[PeerName]) -> None:
        """Called when these peers have left the mesh."""

    def set_silent(self, silent: frozenset[PeerName]) -> None:
        """Called with all hosts that cannot be reached, whenever they change."""
