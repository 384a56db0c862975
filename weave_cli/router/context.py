"""The state that all subsystems of a router share."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, field

from weave_cli.base.clock import ToUnix
from weave_cli.base.names import PeerName
from weave_cli.daemon.router_options import RouterOptions
from weave_cli.net.network_limit import NetworkLimit
from weave_cli.router.mesh.node import MeshNode
from weave_cli.router.pump import Pump
from weave_cli.router.store.database import Store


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
    limit: NetworkLimit = field(init=False)

    def __post_init__(self) -> None:
        object.__setattr__(self, "limit", NetworkLimit(self.options.only_networks))

    def unix_time(self) -> float:
        return self.to_unix(self.clock())
