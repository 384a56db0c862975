"""What the steps of a plan work with."""

from __future__ import annotations

from collections.abc import Callable, Collection
from contextlib import ExitStack
from dataclasses import dataclass, field

from weave_cli.base.errors import WeaveError
from weave_cli.base.reporter import Reporter
from weave_cli.base.settings import Settings
from weave_cli.deploy.config.host_config import HostConfig
from weave_cli.deploy.config.launch_options import COMPONENTS, Component
from weave_cli.engine.connection.client import Docker
from weave_cli.lifecycle.local_host import Host
from weave_cli.lifecycle.membership.enrolment import Enrolment


@dataclass
class Session:
    """A command's access to the host."""

    client: Docker
    host: Host
    settings: Settings
    reporter: Reporter
    on_error: Callable[[WeaveError], None] = lambda _: None
    """Receives the cause of a failure before the rollback, which may be slow and has its own messages."""
    components: Collection[Component] = COMPONENTS
    """The daemons to observe. A helper container cannot observe services."""
    is_dry_run: bool = False
    router_switch: ExitStack = field(default_factory=ExitStack)
    """Holds weaveDNS's socket and pauses allocation, until the new router is ready."""


@dataclass(kw_only=True)
class LaunchSession(Session):
    """A session whose steps start daemons."""

    config: HostConfig
    """Their configuration. It gains the secret of a join, and the range that the router kept."""
    enrolment: Enrolment
