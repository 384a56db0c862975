"""Plans the steps from a host's observed state to a goal. No I/O.

docs/internals/command-line.md#one-planner-changes-a-host gives the reasons for this design. The steps that
replace the daemons' containers have this order:

1. Build the image, and store the transaction (transaction.py). `weave relaunch` and `install-service` start
   the recovery job (deploy/helper/recovery_job.py) before they store it.
2. Create the new containers under temporary names, without a restart policy. The old daemons still run, so a
   full disk does no harm here.
3. Stop each old daemon and start the new one. They cannot overlap, because they share ports and a database.
4. When all are ready, commit: rename the wanted configuration to `config.json`.
5. Remove the old containers, give the new ones their restart policy and names, and remove the record and the
   job.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import NamedTuple

from weave_cli.base.constants import SWARM_DRIVER, image_name
from weave_cli.base.plan import PlannedAction, removal
from weave_cli.deploy.config.launch_options import COMPONENTS, Component
from weave_cli.deploy.config.values import Section, format_values, list_changed
from weave_cli.deploy.host_state import PASSWORD, STAGED_SUFFIX, HostState
from weave_cli.deploy.own_containers import NO_RESTART
from weave_cli.deploy.systemd.service_units import SERVICE_STATE, UNITS
from weave_cli.host.system.systemd import UNITS as UNIT_DIRECTORY
from weave_cli.lifecycle.finish import list_superseded, plan_cleanup, plan_promotion
from weave_cli.lifecycle.operations import daemons, host, storage
from weave_cli.lifecycle.operations.swarm_plugin import install_managed_plugin
from weave_cli.lifecycle.steps import Step, list_shown
from weave_cli.lifecycle.transaction import Goal, Phase, Snapshot, Transaction, take_snapshot


class Plan(NamedTuple):
    transaction: Transaction
    #: Rolled back if one of them fails.
    change: list[Step]
    #: Commits, and removes what the rollback would have needed.
    finish: list[Step]
    #: The options that change.
    options: list[PlannedAction]
    created: list[Component]

    def list_actions(self) -> list[PlannedAction]:
        return [*self.options, *list_shown([*self.change, *self.finish])]


class Planner:
    """Plans a change.

    If it replaces no daemon, new containers get their names and restart policies when they are created.
    Otherwise they are staged beside the old ones, and get both after the commit (`plan_promotion`).

    unrestored: the state before an earlier change whose rollback did not finish. If this change fails, its
    rollback returns to that state.
    """

    def __init__(self, goal: Goal, state: HostState, unrestored: Snapshot | None = None) -> None:
        self._goal = goal
        self._state = state
        self._run = [name for name in COMPONENTS if name in goal.run]
        self._new = [name for name in self._run if not self._is_up_to_date(name)]
        self._new_containers = [name for name in self._new if not goal.is_service(name)]
        self._replaces = bool(
            unrestored
            or any(map(state.list_instances, [*self._new, *goal.idle]))
            or (goal.installs_managed and state.managed)
        )
        phase = Phase.SWITCHING if self._replaces else Phase.STARTING
        self._transaction = Transaction(unrestored or take_snapshot(state), goal, phase)

    def _is_up_to_date(self, name: Component) -> bool:
        instance = self._state.find_running(name)
        if instance is None or instance.is_outdated or name in self._goal.recreate:
            return False
        has_right_supervisor = instance.process.is_service == self._goal.is_service(name)
        return has_right_supervisor and not instance.list_differences(name, self._goal.config)

    def plan(self) -> Plan:
        change = [*self._begin(), *self._prepare(), *self._move(), *self._switch()]
        finish = []
        if self._replaces:
            finish = [Step(storage.commit), *plan_promotion(self._goal, self._state, self._new_containers)]
        finish += plan_cleanup(self._transaction, self._state)
        options = [action for section in self._goal.config.daemons for action in self._list_options(section)]
        created = sorted({*self._new, *self._goal.idle}, key=COMPONENTS.index)
        return Plan(self._transaction, change, finish, options, created)

    def _name(self, name: Component) -> str:
        """Return the name under which a daemon runs until the change is finished."""
        if self._goal.is_service(name):
            return UNITS[name]
        if self._replaces and name in self._new:
            return self._state.names[name] + STAGED_SUFFIX
        return self._state.names[name]

    def _create(self, name: Component) -> Step:
        goal = self._goal
        return Step(daemons.create, name, self._name(name), resumes=goal.resumes)

    def _begin(self) -> Iterator[Step]:
        """Store the transaction, after the steps that it depends on and that need no undoing."""
        goal = self._goal
        state = self._state
        yield Step(storage.store_old_config, state.config)  # an earlier release has it only in its daemons
        if self._new_containers or goal.installs_managed:
            build = [] if state.has_image else [PlannedAction("build", "image", image_name())]
            yield Step(host.build_image).interruptible().showing(build)
        if "router" in self._new:
            yield Step(storage.redeem_token).interruptible()
        if self._replaces and not goal.is_launch:
            yield Step(host.start_recovery_job, as_service=state.has_units or goal.as_services)
        yield Step(storage.begin, self._transaction)

    def _prepare(self) -> Iterator[Step]:
        """Do everything that may fill the disk while the old daemons still run."""
        state = self._state
        if state.missing_files:
            writes = [PlannedAction("write", "file", path) for path in state.missing_files]
            yield Step(host.restore_files, state).showing(writes)
        if "router" in self._new_containers and state.names["router"] in state.resumers:
            yield Step(host.set_resumer_aside)
        if "router" in self._new:
            yield Step(storage.report_lost_state)
        if not state.has_units and self._goal.run - {"proxy"}:
            yield Step(storage.restore_volume)
        if not self._replaces:
            yield Step(storage.store_key)
            yield Step(storage.store_config)
        yield from map(self._create, self._new_containers)
        if "router" in self._new and state.find_running("router"):
            yield Step(host.hold_dns_socket)

    def _move(self) -> Iterator[Step]:
        """Move the state between volume and services, while neither can start by itself."""
        state = self._state
        for container in reversed(list_superseded(self._goal, state)):
            yield Step(daemons.set_restart_policy, container, NO_RESTART)
            yield Step(daemons.stop, container)
        if self._transaction.moves_to_services:
            yield Step(storage.move_state, to_services=True)
        if self._transaction.moves_to_containers:
            for name, unit in reversed(UNITS.items()):
                stop = [PlannedAction("stop", "service", unit)] if name in state.services else []
                yield Step(daemons.remove, unit).showing(stop)
            yield Step(storage.move_state, to_services=False)
        if state.has_units and not self._goal.as_services:
            files = [*(str(UNIT_DIRECTORY / unit) for unit in state.units), SERVICE_STATE]
            yield Step(host.remove_units).showing([removal("file", path) for path in files])

    def _switch(self) -> Iterator[Step]:
        goal = self._goal
        for name in COMPONENTS:
            if name in goal.idle:
                yield self._create(name)
            elif name in self._new:
                yield from self._switch_daemon(name)
            if name == "router" and name in goal.run:
                yield self._wait(name)
                yield Step(storage.confirm_membership, is_new=name in self._new).interruptible()
        # Proxy and plugin do not depend on each other, so they load at the same time.
        yield from (self._wait(name) for name in self._run if name != "router")
        if goal.installs_managed:
            action = PlannedAction("replace" if self._state.managed else "start", "plugin", SWARM_DRIVER)
            yield Step(install_managed_plugin).showing([action])

    def _switch_daemon(self, name: Component) -> Iterator[Step]:
        target = self._name(name)
        if self._goal.is_service(name):
            old = self._state.services.get(name)
            shown = PlannedAction("start", "service", target)
            yield self._create(name)
            yield Step(daemons.stop, target)
        else:
            old = self._state.containers.get(name)
            shown = PlannedAction("start", "container", self._state.names[name])
            if old and not old.is_stopped:
                yield Step(daemons.stop, old.process.name)
        if name == "router":
            if self._replaces:
                yield Step(storage.store_key)
            yield Step(host.allow_bridge_traffic)
        yield Step(daemons.start, name, target).showing([shown._replace(act="replace") if old else shown])

    def _wait(self, name: Component) -> Step:
        return Step(daemons.wait, name, self._name(name), is_new=name in self._new).interruptible()

    def _list_options(self, section: Section) -> Iterator[PlannedAction]:
        """Yield the options that differ from the stored ones, or from those of the running daemon."""
        old = self._state.config
        new = self._goal.config
        values = new.values(section)
        names = set(list_changed(old.values(section), values))
        if section == "router" and (old.password, old.is_member) != (new.password, new.is_member):
            names.add(PASSWORD)
        if (
            section != "swarm-plugin"
            and section in self._run
            and (running := self._state.find_running(section))
        ):
            inherited = {"--mtu"} - values.keys() if section == "proxy" else set()
            names |= {*running.list_differences(section, new)} - inherited
        for name in sorted(names - {PASSWORD}):
            text = " ".join(format_values({name: values[name]})) if name in values else name
            kind = "option" if name.startswith("-") else "variable"
            yield PlannedAction("set" if name in values else "unset", kind, text, f"of the {section}")
        if PASSWORD in names:
            yield PlannedAction("unset" if new.password is None else "set", "password", "of the router")
