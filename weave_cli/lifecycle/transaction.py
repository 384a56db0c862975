"""A change as a transaction: what ran, what is wanted, and how far it has got. No I/O; see record.py.

A change that only adds daemons is STARTING until it ends. If it is killed, they keep running, because
containers may soon depend on them, and the next launch or relaunch adds the rest.

A change that replaces daemons goes from SWITCHING to COMMITTED, once all new daemons are ready:

    SWITCHING   The old configuration is stored, and the old containers have their names. The new ones have
                names such as `weave-staged`. Recovery undoes it.
    COMMITTED   The new configuration is stored. Recovery finishes it.

Each command recovers before it plans, so the planner never has to deal with half a change.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from enum import Enum, auto

from weave_cli.deploy.config.host_config import HostConfig
from weave_cli.deploy.config.launch_options import COMPONENTS, Component
from weave_cli.deploy.config.values import DOCKER_ARGS, Section, Values, select_values
from weave_cli.deploy.host_state import HostState
from weave_cli.deploy.systemd.service_units import ROUTER_UNIT, UNITS


class Phase(Enum):
    STARTING = auto()
    SWITCHING = auto()
    COMMITTED = auto()


@dataclass(frozen=True, kw_only=True)
class Goal:
    """What a command wants. Daemons that it does not name stay as they are."""

    config: HostConfig
    as_services: bool
    #: Daemons that must run with the configuration and this build.
    run: frozenset[Component] = frozenset()
    #: Daemons in `run` to restart even if they are up to date.
    recreate: frozenset[Component] = frozenset()
    #: Services to install, but not to start.
    idle: frozenset[Component] = frozenset()
    remove: frozenset[Component] = frozenset()
    #: Daemons that a launch asks for, but leaves unchanged because they are running.
    kept: frozenset[Component] = frozenset()
    installs_managed: bool = False
    enables_managed: bool = False
    #: Whether the router prefers its most recent peers to those in the configuration.
    resumes: bool = True
    #: Whether it leaves running daemons alone, and so needs no recovery job.
    is_launch: bool = False
    #: Whether all daemons get this build, so that the images of other builds can be removed.
    upgrades: bool = False

    def is_service(self, component: Component) -> bool:
        return self.as_services and component in UNITS


@dataclass(frozen=True, kw_only=True)
class Snapshot:
    """What a rollback restores."""

    #: What the daemons ran with. It differs from the stored configuration if that was edited.
    config: HostConfig
    router_name: str
    running: frozenset[Section]
    #: The restart policy of each.
    containers: Mapping[Component, Values]
    services: frozenset[Component]
    units: Mapping[str, str]
    service_password: bytes | None = field(repr=False)
    networks: frozenset[str]
    has_managed: bool
    has_resumer: bool
    has_router_state: bool
    has_wait_volume: bool
    has_bridge: bool

    @property
    def has_units(self) -> bool:
        return ROUTER_UNIT in self.units


@dataclass(frozen=True)
class Transaction:
    before: Snapshot
    goal: Goal
    phase: Phase

    @property
    def moves_to_services(self) -> bool:
        return self.goal.as_services and not self.before.has_units and not self.goal.is_launch

    @property
    def moves_to_containers(self) -> bool:
        return self.before.has_units and not self.goal.as_services


def take_snapshot(state: HostState) -> Snapshot:
    running: set[Section] = {*filter(state.find_running, COMPONENTS)}
    if state.managed and state.managed.is_enabled:
        running.add("swarm-plugin")
    # Units can be left over while the containers keep running.
    has_unused_units = "router" in running and not state.services
    return Snapshot(
        config=_find_applied_config(state),
        router_name=state.names["router"],
        running=frozenset(running),
        containers={name: item.process.restart_policy for name, item in state.containers.items()},
        services=frozenset(state.services),
        units={} if has_unused_units else state.units,
        service_password=state.service_password,
        networks=frozenset(state.networks),
        has_managed=state.managed is not None,
        has_resumer=state.names["router"] in state.resumers,
        has_router_state=state.has_router_state,
        has_wait_volume=state.has_wait_volume,
        has_bridge=state.has_bridge,
    )


def _find_applied_config(state: HostState) -> HostConfig:
    config = state.config
    for name, instance in {**state.containers, **state.services}.items():
        values = select_values(name, instance.values)
        variable = DOCKER_ARGS[name]
        if variable in values:  # a container has only its digest
            values[variable] = config.values(name).get(variable, "")
        config = replace(config.with_values(name, values), password=instance.password or config.password)
    if state.managed:
        config = config.with_values("swarm-plugin", state.managed.values)
    return config
