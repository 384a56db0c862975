"""Plans the rollback of a change that has failed, or was killed before its commit. No I/O.

It compares the host with the snapshot instead of reversing steps, because a step that fails may have taken
effect. So it can be repeated, and leaves alone what is already right.
"""

from __future__ import annotations

from collections.abc import Iterator

from weave_cli.base.error_codes import NoticeCode
from weave_cli.deploy.config.launch_options import COMPONENTS, Component
from weave_cli.deploy.config.values import list_changed
from weave_cli.deploy.helper.resume_container import ACTIVE_SUFFIX
from weave_cli.deploy.host_state import HostState, Instance
from weave_cli.deploy.systemd.service_units import UNITS
from weave_cli.lifecycle.finish import plan_start
from weave_cli.lifecycle.operations import daemons, host, storage
from weave_cli.lifecycle.operations.default_network import remove_old_network
from weave_cli.lifecycle.operations.swarm_plugin import install_managed_plugin
from weave_cli.lifecycle.session import Session
from weave_cli.lifecycle.steps import Step, independent
from weave_cli.lifecycle.stop import remove_with_network
from weave_cli.lifecycle.transaction import Goal, Snapshot, Transaction


def plan_rollback(transaction: Transaction, now: HostState) -> Iterator[Step]:
    goal = transaction.goal
    before = transaction.before
    names = sorted(goal.run | goal.idle, key=COMPONENTS.index)
    for name in reversed(names):
        steps = _stop_new(name, transaction, now)
        # Units and state must not change under a daemon that could not be stopped.
        yield from steps if before.has_units or goal.as_services else independent(name, steps)
    if "router" in names and not _has_running_backup(before, now):
        yield from independent("backup", [Step(storage.discard_backup)])
        if "router" in before.running:
            yield Step(host.remove_dns_redirection)
    yield from independent("key", [Step(storage.restore_key)])
    yield from independent("config", [Step(storage.store_old_config, now.config)])
    yield from _restore_units(transaction, now)
    for name in names:
        yield from independent(name, _start_old(name, before, now))
    if goal.installs_managed and before.has_managed and _has_managed_changed(before, now):
        yield from independent("swarm-plugin", [Step(host.build_image), Step(install_managed_plugin)])
    yield from independent("cleanup", _clean_up(goal, before, now))


def _has_running_backup(before: Snapshot, now: HostState) -> bool:
    """Whether the old router runs and updates the backup. A stopped one writes it again at its start."""
    container = now.containers.get("router") if "router" in before.containers else None
    router = _find_unchanged_service("router", before, now) or container
    return router is not None and router.is_running


def _find_unchanged_service(name: Component, before: Snapshot, now: HostState) -> Instance | None:
    has_same_unit = name in before.services and before.units.get(UNITS[name]) == now.units.get(UNITS[name])
    has_same_password = name != "router" or before.service_password == now.service_password
    return now.services.get(name) if has_same_unit and has_same_password else None


def _has_managed_changed(before: Snapshot, now: HostState) -> bool:
    if now.managed is None or list_changed(now.managed.values, before.config.values("swarm-plugin")):
        return True
    return "swarm-plugin" in before.running and not now.managed.is_enabled


def _stop_new(name: Component, transaction: Transaction, now: HostState) -> Iterator[Step]:
    before = transaction.before
    container = now.staged.get(name)
    if name not in before.containers:
        container = container or now.containers.get(name)
    if container and name == "plugin" and name not in {*before.containers, *before.services}:
        network = transaction.goal.config.network_name
        yield Step(remove_with_network, container.process, "" if network in before.networks else network)
    elif container:
        yield Step(daemons.remove, container.process.name)
    if UNITS.get(name) in now.units and not _find_unchanged_service(name, before, now):
        yield Step(daemons.stop if name in before.services else daemons.remove, UNITS[name])


def _restore_units(transaction: Transaction, now: HostState) -> Iterator[Step]:
    """Restore the units. The state moves back as well: the new router may have allocated addresses."""
    before = transaction.before
    if before.has_units:
        if not now.has_units:
            yield Step(storage.move_state, to_services=True)
        if (before.units, before.service_password) != (now.units, now.service_password):
            yield Step(host.restore_units, before)
    elif transaction.moves_to_services:
        router = now.containers.get("router")
        if now.has_units and not (router and router.is_running):
            yield Step(storage.move_state, to_services=False)
        yield Step(host.remove_units)


def _start_old(name: Component, before: Snapshot, now: HostState) -> Iterator[Step]:
    if name in before.services:
        target = UNITS[name]
        instance = _find_unchanged_service(name, before, now)
    else:
        target = now.names[name]
        instance = now.containers.get(name)
        policy = before.containers.get(name)
        if instance and policy and instance.process.restart_policy != policy:
            yield Step(daemons.set_restart_policy, target, policy)
    if name in before.running:
        yield from plan_start(name, target, instance)
        if not (instance and instance.is_running):
            yield Step(report_rollback, name)


def report_rollback(session: Session, name: Component) -> None:
    session.reporter.notice(f"The {name} was rolled back.", NoticeCode.ROLLED_BACK)


def _clean_up(goal: Goal, before: Snapshot, now: HostState) -> Iterator[Step]:
    if "plugin" in before.running:
        yield from (Step(remove_old_network, name) for name in sorted(now.networks.keys() - before.networks))
    if now.has_wait_volume and not before.has_wait_volume:
        yield Step(storage.remove_wait_volume)
    if not goal.as_services and goal.run - {"proxy"}:
        if before.has_router_state and not before.has_units:
            yield Step(storage.copy_volume)
        elif before.containers.keys().isdisjoint(UNITS):
            yield Step(storage.remove_volume)
    if "router" in now.containers.keys() - before.containers.keys() - before.services:
        yield Step(host.remove_bridge, keeps_existing=before.has_bridge)
    if before.has_resumer and before.router_name + ACTIVE_SUFFIX in now.resumers:
        yield Step(host.restore_resumer)
