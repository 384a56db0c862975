"""Plans the steps from a host's observed state to a goal. No I/O.

docs/internals/command-line.md#one-planner-changes-a-host explains their order.
"""

from __future__ import annotations

from collections.abc import Iterator

from weave_cli.base.names import SWARM_DRIVER, image_name
from weave_cli.base.plan import PlannedAction, removal
from weave_cli.deploy.config_values import Section, format_values, list_changed
from weave_cli.deploy.host_state import PASSWORD, STAGED_SUFFIX, HostState, Instance, describe_network
from weave_cli.deploy.launch_options import COMPONENTS, Component
from weave_cli.deploy.service_units import SERVICE_STATE, UNITS
from weave_cli.host.system.systemd import UNITS as UNIT_DIRECTORY
from weave_cli.lifecycle.steps import Action, Goal, Plan, Step


def plan_change(goal: Goal, state: HostState) -> Plan:
    return _Planner(goal, state).plan()


class _Planner:
    def __init__(self, goal: Goal, state: HostState) -> None:
        self._goal = goal
        self._state = state
        self._run = [name for name in COMPONENTS if name in goal.run]
        self._usable = {name: self._find_usable(name) for name in self._run}
        self._new = [name for name in self._run if self._usable[name] is None]
        self._moves_out = state.has_units and not goal.as_services
        # An interrupted install-service of 0.4.0 leaves units, while the containers keep running.
        is_half_installed = goal.scope != "launch" and not state.services and state.find_running("router")
        self._moves_in = goal.as_services and (not state.has_units or bool(is_half_installed))
        self._installs_managed = self._must_install_managed()
        #: If so, the old configuration stays stored until the new one works.
        self._replaces = any(map(state.list_instances, self._new)) or bool(
            self._installs_managed and state.managed
        )
        self._needs_job = goal.scope == "host" and (self._replaces or (self._moves_out and bool(self._run)))

    def _find_usable(self, component: Component) -> Instance | None:
        """Return the container or service that needs no replacement."""
        goal = self._goal
        state = self._state
        if component in goal.recreate:
            return None
        for instance in state.list_instances(component):
            if instance.is_outdated or instance.list_differences(component, goal.config):
                continue
            if instance.process.is_service != goal.is_service(component):
                continue
            if instance.process.is_service:
                # After an interruption, the process may be older than its unit.
                return instance if instance.is_running and not state.is_interrupted else None
            if instance.is_running or (instance.is_stopped and state.has_recovery_job):
                return instance
        return None

    def _must_install_managed(self) -> bool:
        goal = self._goal
        managed = self._state.managed
        if goal.managed != "update":
            return goal.managed == "install"
        if managed is None:  # Docker cannot keep the old one while it creates the new one
            return self._state.is_interrupted and goal.config.should_run("swarm-plugin")
        return managed.is_outdated or bool(list_changed(managed.values, goal.config.values("swarm-plugin")))

    def plan(self) -> Plan:
        change = [*self._prepare(), *self._move(), *self._switch()]
        if self._replaces:
            change.append(Step(Action.STORE_CONFIG))
        options = [action for section in self._goal.config.daemons for action in self._list_options(section)]
        return Plan(change, list(self._finish()), options)

    def _name(self, component: Component) -> str:
        """Return the name under which a daemon runs until the change is finished."""
        if usable := self._usable[component]:
            return usable.process.name
        if self._goal.is_service(component):
            return UNITS[component]
        return self._state.names[component] + STAGED_SUFFIX * self._replaces

    def _find_old_container(self, component: Component) -> Instance | None:
        """Return the container to keep until its replacement works; it has the daemon's name by then."""
        staged = self._state.staged.get(component)
        old = self._state.containers.get(component) or (staged if staged and staged.is_running else None)
        return None if old is self._usable.get(component) else old

    def _prepare(self) -> Iterator[Step]:
        """Do everything that may be slow or may fill the disk while the old daemons still run."""
        goal = self._goal
        state = self._state
        containers = [name for name in self._new if not goal.is_service(name)]
        yield Step(Action.STORE_OLD_CONFIG)  # an earlier release has it only in its daemons
        if containers or self._installs_managed:
            build = PlannedAction("build", "image", image_name())
            yield Step(Action.BUILD_IMAGE, shown=() if state.has_image else (build,))
        if self._needs_job:
            yield Step(Action.START_RECOVERY_JOB)
        if "router" in containers and state.names["router"] in state.resumers:
            yield Step(Action.SET_RESUMER_ASIDE)
        if not state.has_units and goal.run - {"proxy"}:
            yield Step(Action.RESTORE_VOLUME)
        if "router" in self._new:
            yield from (Step(Action.SAVE_NAMES), Step(Action.REDEEM_TOKEN))
        if not self._replaces:
            if "router" in self._new:
                yield Step(Action.STORE_KEY)
            yield Step(Action.STORE_CONFIG)
        yield from self._free_staged_names()
        yield from (Step(Action.CREATE, name, self._name(name)) for name in containers)

    def _free_staged_names(self) -> Iterator[Step]:
        for name, staged in self._state.staged.items():
            if name not in self._goal.run | self._goal.remove or staged is self._usable.get(name):
                continue
            target = staged.process.name
            if staged is self._find_old_container(name):
                yield from (Step(Action.ENABLE_RESTART, name, target), Step(Action.RENAME, name, target))
            else:
                yield Step(Action.REMOVE, name, target, (removal("container", target),))

    def _list_superseded(self) -> list[Component]:
        """Return the daemons whose containers are replaced by services."""
        goal = self._goal
        names = [name for name in UNITS if goal.as_services and name in goal.run | goal.idle]
        return [name for name in names if self._find_old_container(name)]

    def _move(self) -> Iterator[Step]:
        """Move the state between volume and services, while neither can start by itself."""
        state = self._state
        for name in reversed(self._list_superseded()):
            yield Step(Action.DISABLE_RESTART, name, state.names[name])
            yield Step(Action.STOP, name, state.names[name])
        if self._moves_in:
            yield Step(Action.MOVE_TO_SERVICES)
        if self._moves_out:
            for name, unit in reversed(UNITS.items()):
                stop = (PlannedAction("stop", "service", unit),) if name in state.services else ()
                yield Step(Action.REMOVE, name, unit, stop)
            yield Step(Action.MOVE_TO_VOLUME)
            files = [*(str(UNIT_DIRECTORY / unit) for unit in state.units), SERVICE_STATE]
            yield Step(Action.REMOVE_UNITS, shown=tuple(removal("file", path) for path in files))

    def _switch(self) -> Iterator[Step]:
        goal = self._goal
        state = self._state
        for name in COMPONENTS:
            if name in goal.idle:
                yield Step(Action.CREATE, name, UNITS[name])
            elif name in goal.run:
                yield from self._switch_daemon(name)
            if name == "router" and name in goal.run:
                yield Step(Action.WAIT, name, self._name(name))
                yield Step(Action.CONFIRM_MEMBERSHIP)
        # Proxy and plugin do not depend on each other, so they load at the same time.
        yield from (Step(Action.WAIT, name, self._name(name)) for name in self._run if name != "router")
        if self._installs_managed:
            action = PlannedAction("replace" if state.managed else "start", "plugin", SWARM_DRIVER)
            yield Step(Action.INSTALL_MANAGED, shown=(action,))

    def _switch_daemon(self, name: Component) -> Iterator[Step]:
        target = self._name(name)
        usable = self._usable[name]
        is_service = self._goal.is_service(name)
        old = self._state.services.get(name) if is_service else self._find_old_container(name)
        if is_service and usable is None:
            yield from (Step(Action.CREATE, name, target), Step(Action.STOP, name, target))
        elif not is_service and old and not old.is_stopped:
            yield Step(Action.STOP, name, self._state.names[name])
        if name == "router" and usable is None and self._replaces:
            yield Step(Action.STORE_KEY)
        if usable is None or not usable.is_running:
            act = "replace" if old else "start"
            kind = "service" if is_service else "container"
            shown = PlannedAction(act, kind, target if is_service else self._state.names[name])
            yield Step(Action.START, name, target, (shown,))

    def _finish(self) -> Iterator[Step]:
        goal = self._goal
        state = self._state
        for name in self._run:
            if not goal.is_service(name):
                yield from self._promote(name)
        superseded = self._list_superseded()
        yield from (Step(Action.REMOVE, name, state.names[name]) for name in superseded)
        if "router" in superseded or (goal.as_services and goal.scope != "launch" and state.is_interrupted):
            yield Step(Action.REMOVE_VOLUME)
        elif self._moves_out:
            yield Step(Action.COPY_VOLUME)
        elif not goal.as_services and state.has_recovery_job:
            yield Step(Action.REMOVE_UNITS)  # the services' state may be left
        for name in COMPONENTS:
            if name in goal.remove and (instances := state.list_instances(name)):
                process = instances[0].process
                stop = PlannedAction("stop", "service" if process.is_service else "container", process.name)
                yield Step(Action.TURN_OFF, name, shown=(stop,))
        if goal.run and state.resumers:
            yield Step(Action.REMOVE_RESUMERS)
        if "router" in goal.run:
            yield from (Step(Action.STORE_RANGE), Step(Action.STORE_SECRET_COPY))
        if "plugin" in goal.run | goal.kept:
            yield from self._update_networks()
        was_down = goal.managed == "enable" or state.is_interrupted or not state.list_instances("router")
        is_disabled = state.managed and not state.managed.is_enabled and not self._installs_managed
        if (
            goal.managed
            and is_disabled
            and was_down
            and (state.is_interrupted or goal.config.should_run("plugin"))
        ):
            yield Step(Action.ENABLE_MANAGED, shown=(PlannedAction("start", "plugin", SWARM_DRIVER),))
        if self._needs_job or (goal.scope == "host" and state.has_recovery_job):
            yield Step(Action.REMOVE_RECOVERY_JOB)
        if goal.upgrades:
            images = tuple(removal("image", image) for image in state.outdated_images)
            yield Step(Action.PRUNE_IMAGES, shown=images)

    def _promote(self, name: Component) -> Iterator[Step]:
        """Give a staged container its name and restart policy. Docker must never start both at boot."""
        target = self._name(name)
        final = self._state.names[name]
        if self._find_old_container(name):
            yield Step(Action.REMOVE, name, final)
        if target != final or self._state.has_recovery_job:
            yield Step(Action.ENABLE_RESTART, name, target)
        if target != final:
            yield Step(Action.RENAME, name, target)

    def _update_networks(self) -> Iterator[Step]:
        config = self._goal.config
        networks = self._state.networks
        name = config.network_name
        wanted = describe_network(config)
        has_no_range = config.get("router", "--ipalloc-range") == ""
        for other, network in networks.items():
            if (other != name or has_no_range) and self._goal.scope != "launch":
                shown = () if network.is_used else (removal("network", other),)
                yield Step(Action.REMOVE_NETWORK, "plugin", other, shown)
        old = networks.get(name)
        differs = old and wanted and old.spec != wanted and not old.list_required_commands(name, wanted)
        replacement = (PlannedAction("replace", "network", name),) if differs else ()
        yield Step(Action.UPDATE_NETWORK, "plugin", name, replacement)

    def _list_options(self, section: Section) -> Iterator[PlannedAction]:
        """Yield the options that differ from the stored ones, or from those of the running daemon."""
        old, new = self._state.config, self._goal.config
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
