"""The planner's input and output. No I/O."""

from __future__ import annotations

from dataclasses import dataclass
from enum import Enum, auto
from typing import Literal, NamedTuple

from weave_cli.base.plan import PlannedAction
from weave_cli.deploy.host_config import HostConfig
from weave_cli.deploy.launch_options import Component
from weave_cli.deploy.service_units import UNITS


@dataclass(frozen=True, kw_only=True)
class Goal:
    """What a command wants. Daemons that it does not name stay as they are."""

    config: HostConfig
    as_services: bool
    run: frozenset[Component] = frozenset()
    """Daemons that must run with the configuration and this build."""
    recreate: frozenset[Component] = frozenset()
    """Daemons in `run` to restart even if they are up to date."""
    idle: frozenset[Component] = frozenset()
    """Services to install, but not to start."""
    remove: frozenset[Component] = frozenset()
    kept: frozenset[Component] = frozenset()
    """Daemons that a launch asks for, but leaves unchanged because they are running."""
    managed: Literal["enable", "update", "install"] | None = None
    """What to do with the managed plugin. Only `install` adds one."""
    resumes: bool = True
    """Whether the router prefers its most recent peers to those in the configuration."""
    scope: Literal["launch", "host", "recovery"] = "launch"
    """launch: only adds daemons. host: may replace running ones. recovery: the same, by the recovery job."""
    upgrades: bool = False
    """Whether all daemons get this build, so that the images of other builds can be removed."""

    def is_service(self, component: Component) -> bool:
        return self.as_services and component in UNITS


class Action(Enum):
    """The kinds of steps. `Executor` has the code for each."""

    # The configuration and the membership
    STORE_OLD_CONFIG = auto()
    STORE_CONFIG = auto()
    STORE_RANGE = auto()
    REDEEM_TOKEN = auto()
    STORE_KEY = auto()
    RESTORE_KEY = auto()
    CONFIRM_MEMBERSHIP = auto()
    STORE_SECRET_COPY = auto()

    # A daemon's container or service, which is the step's target
    CREATE = auto()
    START = auto()
    WAIT = auto()
    STOP = auto()
    ENABLE_RESTART = auto()
    DISABLE_RESTART = auto()
    RENAME = auto()
    REMOVE = auto()
    REMOVE_WITH_NETWORK = auto()
    TURN_OFF = auto()

    # The daemons' state
    SAVE_NAMES = auto()
    RESTORE_VOLUME = auto()
    COPY_VOLUME = auto()
    REMOVE_VOLUME = auto()
    REMOVE_WAIT_VOLUME = auto()
    MOVE_TO_SERVICES = auto()
    MOVE_TO_VOLUME = auto()

    # The rest of the host
    BUILD_IMAGE = auto()
    PRUNE_IMAGES = auto()
    START_RECOVERY_JOB = auto()
    REMOVE_RECOVERY_JOB = auto()
    SET_RESUMER_ASIDE = auto()
    RESTORE_RESUMER = auto()
    REMOVE_RESUMERS = auto()
    RESTORE_UNITS = auto()
    REMOVE_UNITS = auto()
    INSTALL_MANAGED = auto()
    ENABLE_MANAGED = auto()
    UPDATE_NETWORK = auto()
    REMOVE_NETWORK = auto()
    REMOVE_BRIDGE = auto()


class Step(NamedTuple):
    action: Action
    component: Component = "router"
    target: str = ""
    """The name of a container, unit or network."""
    shown: tuple[PlannedAction, ...] = ()
    """Its lines in a dry run. Steps that only make a change safe have none."""


class Plan(NamedTuple):
    change: list[Step]
    """Rolled back if one of them fails."""
    finish: list[Step]
    """Removes what the rollback would have needed. If it is interrupted, the next plan completes it."""
    options: list[PlannedAction]
    """The options that change."""

    def list_actions(self) -> list[PlannedAction]:
        return [*self.options, *(action for step in (*self.change, *self.finish) for action in step.shown)]

    def list_created(self) -> list[Component]:
        return [step.component for step in self.change if step.action is Action.CREATE]
