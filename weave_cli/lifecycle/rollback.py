"""Plans the rollback of a failed change. No I/O.

It compares two observations instead of reversing steps, because a step that fails may have taken effect.
The target is what ran before, which is not the stored configuration if that was edited.
"""

from __future__ import annotations

from collections.abc import Iterator

from weave_cli.deploy.host_state import HostState, Instance
from weave_cli.deploy.launch_options import COMPONENTS, Component
from weave_cli.deploy.service_units import UNITS
from weave_cli.lifecycle.steps import Action, Goal, Step


def plan_rollback(goal: Goal, before: HostState, now: HostState) -> list[Step]:
    return [
        *(step for name in reversed(COMPONENTS) if name in goal.run for step in _stop_new(name, before, now)),
        Step(Action.RESTORE_KEY),
        Step(Action.STORE_OLD_CONFIG),
        *_restore_units(goal, before, now),
        *(
            step
            for name in COMPONENTS
            if name in goal.run | goal.idle
            for step in _start_old(name, before, now)
        ),
        *_clean_up(goal, before, now),
    ]


def _find_old_container(name: Component, before: HostState, now: HostState) -> Instance | None:
    """Return the present state of the container that the daemon had before."""
    old = before.containers.get(name) or before.staged.get(name)
    return next(
        (item for item in now.list_instances(name) if old and item.process.id == old.process.id), None
    )


def _has_service_changed(name: Component, before: HostState, now: HostState) -> bool:
    old, new = before.services.get(name), now.services.get(name)
    if old is None or new is None or not new.is_running:
        return True
    return old.password != new.password or before.units[UNITS[name]] != now.units[UNITS[name]]


def _stop_new(name: Component, before: HostState, now: HostState) -> Iterator[Step]:
    old = _find_old_container(name, before, now)
    for container in (now.containers.get(name), now.staged.get(name)):
        if container is not None and container is not old:
            is_first_plugin = name == "plugin" and not before.list_instances(name)
            action = Action.REMOVE_WITH_NETWORK if is_first_plugin else Action.REMOVE
            yield Step(action, name, container.process.name)
    if old and name in UNITS and before.has_units and not now.has_units:
        yield Step(Action.STOP, name, old.process.name)
    if UNITS.get(name) in now.units and _has_service_changed(name, before, now):
        yield Step(Action.STOP if name in before.services else Action.REMOVE, name, UNITS[name])


def _restore_units(goal: Goal, before: HostState, now: HostState) -> Iterator[Step]:
    # The state moves back as well: the new router may have allocated addresses.
    if before.has_units:
        if not now.has_units:
            yield Step(Action.MOVE_TO_SERVICES)
        if (before.units, before.service_password) != (now.units, now.service_password):
            yield Step(Action.RESTORE_UNITS)
    elif goal.as_services:
        if now.has_units:
            yield Step(Action.MOVE_TO_VOLUME)
        yield Step(Action.REMOVE_UNITS)


def _start_old(name: Component, before: HostState, now: HostState) -> Iterator[Step]:
    should_run = before.has_recovery_job or before.find_running(name)
    if name in UNITS and before.has_units:
        if name in before.services and should_run and _has_service_changed(name, before, now):
            yield from (Step(Action.START, name, UNITS[name]), Step(Action.WAIT, name, UNITS[name]))
    elif old := _find_old_container(name, before, now):
        target = old.process.name
        if name in before.containers and before.containers[name].process.restarts != old.process.restarts:
            yield Step(Action.ENABLE_RESTART, name, target)
        if should_run and not old.is_running:
            yield from (Step(Action.START, name, target), Step(Action.WAIT, name, target))


def _clean_up(goal: Goal, before: HostState, now: HostState) -> Iterator[Step]:
    if before.find_running("plugin"):
        for name in sorted(now.networks.keys() - before.networks.keys()):
            yield Step(Action.REMOVE_NETWORK, "plugin", name)
    if before.managed and before.managed != now.managed:
        yield Step(Action.INSTALL_MANAGED)
    if now.has_wait_volume and not before.has_wait_volume:
        yield Step(Action.REMOVE_WAIT_VOLUME)
    if not goal.as_services and goal.run - {"proxy"}:
        had_volume = before.has_router_state and not before.has_units
        if had_volume:
            yield Step(Action.COPY_VOLUME)
        elif before.containers.keys().isdisjoint(UNITS):
            yield Step(Action.REMOVE_VOLUME)
    if "router" in now.containers and not before.list_instances("router"):
        yield Step(Action.REMOVE_BRIDGE)
    if before.names["router"] in {*before.resumers} - {*now.resumers}:
        yield Step(Action.RESTORE_RESUMER)
    if now.has_recovery_job and not before.has_recovery_job:
        yield Step(Action.REMOVE_RECOVERY_JOB)
