"""Plans the steps after the commit, for the command itself and for recovery. No I/O."""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from weave_cli.base.constants import SWARM_DRIVER
from weave_cli.base.plan import PlannedAction, removal
from weave_cli.deploy.config import flags
from weave_cli.deploy.config.launch_options import COMPONENTS, Component
from weave_cli.deploy.host_state import STAGED_SUFFIX, HostState, Instance, describe_network
from weave_cli.deploy.systemd.service_units import UNITS
from weave_cli.lifecycle.operations import daemons, host, storage
from weave_cli.lifecycle.operations.default_network import remove_old_network, update_network
from weave_cli.lifecycle.operations.swarm_plugin import enable_managed_plugin
from weave_cli.lifecycle.steps import Step, independent
from weave_cli.lifecycle.stop import turn_off
from weave_cli.lifecycle.transaction import Goal, Transaction


def plan_finish(transaction: Transaction, now: HostState) -> Iterator[Step]:
    """Finish a committed change that was interrupted. After a reboot, the old containers run again."""
    goal = transaction.goal
    yield from plan_promotion(goal, now, now.staged)
    containers = {**now.containers, **now.staged}
    for name in sorted(goal.run, key=COMPONENTS.index):
        if goal.is_service(name):
            yield from independent(name, plan_start(name, UNITS[name], now.services.get(name)))
        else:
            yield from independent(name, plan_start(name, now.names[name], containers.get(name)))
    yield from plan_cleanup(transaction, now)


def plan_start(name: Component, target: str, instance: Instance | None) -> Iterator[Step]:
    """Start a daemon unless it is running."""
    if instance and instance.is_running:
        if instance.process.restart_count:  # it may be between two crashes
            yield Step(daemons.wait, name, target, is_new=False)
        return
    if instance:
        yield Step(daemons.stop, target)  # ends a restart loop
    elif target not in UNITS.values():  # such as after a prune to free disk space
        yield Step(host.build_image)
        yield Step(daemons.create, name, target)
    yield Step(daemons.start, name, target)
    yield Step(daemons.wait, name, target, is_new=True)


def list_superseded(goal: Goal, state: HostState) -> list[str]:
    """Return the containers that services replace."""
    names = (goal.run | goal.idle).intersection(state.containers)
    return [state.names[name] for name in UNITS if goal.as_services and name in names]


def plan_promotion(goal: Goal, state: HostState, staged: Iterable[Component]) -> Iterator[Step]:
    """Remove the old containers, and give the staged ones their restart policies and names."""
    yield from (Step(daemons.remove, container) for container in list_superseded(goal, state))
    for name in staged:
        yield from independent(name, _promote(name, goal, state))


def _promote(name: Component, goal: Goal, state: HostState) -> Iterator[Step]:
    final = state.names[name]
    if name in state.containers:  # first, because Docker must never start both at boot
        yield Step(daemons.remove, final)
    yield Step(
        daemons.set_restart_policy, final + STAGED_SUFFIX, daemons.find_restart_policy(goal.config, name)
    )
    yield Step(daemons.rename, final + STAGED_SUFFIX, final)


def plan_cleanup(transaction: Transaction, state: HostState) -> Iterator[Step]:
    return independent("cleanup", _clean_up(transaction, state))


def _clean_up(transaction: Transaction, state: HostState) -> Iterator[Step]:
    goal = transaction.goal
    if transaction.moves_to_services:
        yield Step(storage.remove_volume)
    if transaction.moves_to_containers:
        yield Step(storage.copy_volume)
    for name in sorted(goal.remove, key=COMPONENTS.index):
        if instances := state.list_instances(name):
            process = instances[0].process
            stop = PlannedAction("stop", "service" if process.is_service else "container", process.name)
            yield Step(turn_off, name).showing([stop])
    if goal.run and state.resumers:
        yield Step(host.remove_resumers)
    if "router" in goal.run:
        yield Step(storage.store_range)
        yield Step(storage.store_secret_copy)
        yield Step(host.update_boot_guard)
    if "plugin" in goal.run | goal.kept:
        yield from _update_networks(goal, state)
    if goal.enables_managed and state.managed and not state.managed.is_enabled:
        yield Step(enable_managed_plugin).showing([PlannedAction("start", "plugin", SWARM_DRIVER)])
    if goal.upgrades:
        yield Step(host.prune_images).showing([removal("image", image) for image in state.outdated_images])


def _update_networks(goal: Goal, state: HostState) -> Iterator[Step]:
    name = goal.config.network_name
    wanted = describe_network(goal.config)
    has_no_range = goal.config.get("router", flags.IPALLOC_RANGE) == ""
    for other, network in state.networks.items():
        if (other != name or has_no_range) and not goal.is_launch:
            yield Step(remove_old_network, other).showing(
                [] if network.is_used else [removal("network", other)]
            )
    old = state.networks.get(name)
    differs = old and wanted and old.spec != wanted and not old.is_blocked(wanted)
    yield Step(update_network).showing([PlannedAction("replace", "network", name)] if differs else [])
