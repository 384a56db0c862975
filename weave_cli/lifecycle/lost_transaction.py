"""Infers the open transaction of a host whose record of it is damaged or lost.

A change commits by storing the configuration, so finishing it and undoing it both lead to the stored one.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import replace

from weave_cli.deploy.config.host_config import HostConfig
from weave_cli.deploy.config.launch_options import COMPONENTS, Component
from weave_cli.deploy.config.lost_options import find_config, use_stored_name
from weave_cli.deploy.config.values import list_changed
from weave_cli.deploy.host_state import HostState
from weave_cli.lifecycle.checks.daemons import describe_daemon
from weave_cli.lifecycle.observation import observe
from weave_cli.lifecycle.operations import daemons
from weave_cli.lifecycle.operations.supervisors import Services
from weave_cli.lifecycle.session import Session
from weave_cli.lifecycle.transaction import Goal, Phase, Transaction, take_snapshot


def infer_transaction(session: Session, *, starts_daemons: bool) -> Transaction:
    stored = find_config(session.client, session.settings)
    state = observe(session.client, use_stored_name(session.settings, stored), stored)
    # Never drop a router's password, even if the file was edited or restored without it.
    passwords = [
        stored.password,
        state.service_password,
        *(router.password for router in state.list_instances("router")),
    ]
    config = replace(stored, password=next(filter(None, passwords), None))
    # install-service counts as done once it has removed the router's container.
    as_services = state.has_units and "router" not in state.containers
    wanted = frozenset(filter(config.should_run, COMPONENTS))
    goal = Goal(config=stored, as_services=as_services, run=wanted)
    services = frozenset(filter(goal.is_service, wanted))
    before = replace(
        take_snapshot(state),
        config=config,
        running=frozenset(filter(config.should_run, config.daemons) if starts_daemons else state.services),
        containers={
            name: daemons.find_restart_policy(config, name)
            for name in {*wanted - services, *state.containers}
        },
        services=services,
        units={},
        has_managed=config.should_run("swarm-plugin"),
    )
    if _is_committed(goal, state):
        return Transaction(
            before, replace(goal, remove=frozenset(COMPONENTS) - wanted - {"router"}), Phase.COMMITTED
        )
    if as_services:
        units = {**state.units, **_remake_units(session, config, state, services)}
        before = replace(before, units=units, service_password=config.password)
    # Assume that the change was a move, so that the rollback also removes what one would leave.
    goal = replace(
        goal, as_services=not as_services, run=frozenset(COMPONENTS), installs_managed=starts_daemons
    )
    return Transaction(before, goal, Phase.SWITCHING)


def _is_committed(goal: Goal, state: HostState) -> bool:
    """Whether the newest instance of each daemon has been started with the stored configuration."""
    if goal.as_services and "plugin" in state.containers:  # install-service was removing the containers
        return True
    if goal.config.should_run("swarm-plugin") and not (
        state.managed
        and state.managed.is_enabled
        and not list_changed(state.managed.values, goal.config.values("swarm-plugin"))
    ):
        return False
    if state.has_units != goal.as_services or not goal.run.issuperset(state.staged):
        return False
    return all(_is_switched(name, goal, state) for name in goal.run)


def _is_switched(name: Component, goal: Goal, state: HostState) -> bool:
    newest = {**state.containers, **state.services, **state.staged}.get(name)
    if newest is None or newest.process.status == "created" or newest.list_differences(name, goal.config):
        return False
    # install-service first turns off the restart of containers.
    policy = daemons.find_restart_policy(goal.config, name)
    return newest is not state.containers.get(name) or newest.process.restart_policy == policy


def _remake_units(
    session: Session, config: HostConfig, state: HostState, names: Iterable[Component]
) -> dict[str, str]:
    """Return the configured units of the services that the change may have overwritten."""
    changed = [
        describe_daemon(name, config, session.settings, is_service=True)
        for name in names
        if name not in state.services or state.services[name].list_differences(name, config)
    ]
    return Services(session.client, session.host, session.settings, session.reporter).make_units(changed)
