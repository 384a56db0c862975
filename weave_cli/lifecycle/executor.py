"""Runs the steps of a plan, and rolls them back after an error or an interrupt."""

from __future__ import annotations

from collections.abc import Callable, Collection
from contextlib import ExitStack, nullcontext, suppress
from dataclasses import dataclass
from typing import Final, assert_never

from weave_cli.attach.name_transfer import save_names
from weave_cli.base.error_codes import NoticeCode
from weave_cli.base.errors import HostError, WeaveError
from weave_cli.base.interrupts import FINISHED, INCOMPLETE, Interrupted, undoing, uninterruptible
from weave_cli.base.names import DEFAULT_RANGE, WAIT_VOLUME
from weave_cli.base.plan import execute_plan
from weave_cli.base.reporter import Reporter
from weave_cli.base.settings import Settings
from weave_cli.deploy import own_containers, recovery_job, resumer, services, state_files
from weave_cli.deploy.config_values import DOCKER_ARGS, Values, expand_values
from weave_cli.deploy.extra_options import parse_extra_options
from weave_cli.deploy.host_config import write_config
from weave_cli.deploy.host_state import HostState
from weave_cli.deploy.image.builder import remove_outdated_images
from weave_cli.deploy.launch_options import COMPONENTS, Component, Daemon, make_daemon
from weave_cli.deploy.observation import observe
from weave_cli.deploy.service_units import UNITS
from weave_cli.engine.client import Docker
from weave_cli.lifecycle.checks.daemons import allow_older_clients, describe_daemon
from weave_cli.lifecycle.local_host import Host
from weave_cli.lifecycle.membership.enrolment import Enrolment
from weave_cli.lifecycle.operations.default_network import remove_old_network, update_network
from weave_cli.lifecycle.operations.supervisors import Containers, Services, Supervisor
from weave_cli.lifecycle.operations.swarm_plugin import enable_managed_plugin, install_managed_plugin
from weave_cli.lifecycle.rollback import plan_rollback
from weave_cli.lifecycle.steps import Action, Goal, Plan, Step
from weave_cli.lifecycle.stop import plan_stop_plugin, plan_stop_proxy, remove_plugin
from weave_cli.router_api.responses import NoAllocatorError
from weave_cli.router_api.sync import RouterClient

#: Steps that may take long. A signal during any other step is deferred until it ends.
_INTERRUPTIBLE: Final = (Action.BUILD_IMAGE, Action.REDEEM_TOKEN, Action.WAIT, Action.CONFIRM_MEMBERSHIP)
#: If one of these fails, the rest of a rollback could lose state, or run a daemon twice.
_ESSENTIAL: Final = (
    Action.MOVE_TO_SERVICES,
    Action.MOVE_TO_VOLUME,
    Action.RESTORE_UNITS,
    Action.REMOVE_UNITS,
)


@dataclass(frozen=True)
class Session:
    """What a launch command works with."""

    client: Docker
    host: Host
    settings: Settings
    reporter: Reporter
    on_error: Callable[[WeaveError], None] = lambda _: None
    """Receives the cause of a failure before the rollback, which may be slow and has its own messages."""
    components: Collection[Component] = COMPONENTS
    """The daemons to observe. A helper container cannot observe services."""


class Executor:
    def __init__(self, session: Session, goal: Goal, before: HostState, enrolment: Enrolment) -> None:
        self._session = session
        self._goal = goal
        self._before = before
        self._enrolment = enrolment
        self.config = goal.config
        """The new configuration, which gains the secret of a join and the range that the router kept."""
        arguments = (session.client, session.host, session.settings, session.reporter)
        self._containers, self._services = Containers(*arguments), Services(*arguments)
        self._is_rolling_back = self._holds_dns_socket = False
        self._started: set[Component] = set()
        #: Holds weaveDNS's socket and pauses allocation, until the new router is ready.
        self._router_switch = ExitStack()

    def execute(self, plan: Plan) -> None:
        with ExitStack() as finishing:
            try:
                with self._router_switch:
                    for step in plan.change:
                        self._run(step)
                finishing.enter_context(uninterruptible(FINISHED))
            except BaseException as error:
                with undoing(error):
                    if isinstance(error, WeaveError):
                        self._session.on_error(error)
                    is_rolled_back = self._roll_back()
                if isinstance(error, Interrupted) and not is_rolled_back:
                    error.outcome = INCOMPLETE
                raise
            for step in plan.finish:
                self._run(step)

    def _roll_back(self) -> bool:
        """Restore as much as possible, and return whether that was everything."""
        session = self._session
        errors = list[WeaveError]()
        self._is_rolling_back = True
        self._started.clear()
        try:
            now = observe(session.client, session.settings, self._before.config, session.components)
            for step in plan_rollback(self._goal, self._before, now):
                if not (errors and step.action is Action.REMOVE_RECOVERY_JOB):
                    errors += self._try_rollback_step(step)
        except WeaveError as error:
            errors.append(error)
        if errors:
            session.reporter.notice(
                f"WARNING: the rollback is incomplete: {errors[0].message}\n"
                "Fix the cause, then run 'weave relaunch'."
            )
        return not errors

    def _try_rollback_step(self, step: Step) -> list[WeaveError]:
        try:
            if step.action is not Action.WAIT:
                self._run(step)
            elif step.component in self._started:
                self._run(step)
                self._session.reporter.notice(
                    f"The {step.component} was rolled back.", NoticeCode.ROLLED_BACK
                )
        except WeaveError as error:
            self._router_switch.__exit__(type(error), error, None)
            if step.action in _ESSENTIAL:
                raise
            return [error]
        return []

    def _run(self, step: Step) -> None:
        try:
            with nullcontext() if step.action in _INTERRUPTIBLE else uninterruptible():
                self.run_step(step)
        except OSError as error:
            raise HostError(
                f"cannot change {error.filename or 'this host'}: {error.strerror or error}",
                hint="Check that the disk is writable and has free space.",
            ) from error

    def run_step(self, step: Step) -> None:
        session = self._session
        before = self._before
        client = session.client
        host = session.host
        settings = session.settings
        reporter = session.reporter
        name = step.component
        target = step.target
        supervisor = self._services if target == UNITS.get(name) else self._containers
        match step.action:
            case Action.STORE_OLD_CONFIG:
                write_config(before.config)
            case Action.STORE_CONFIG:
                write_config(self.config)
            case Action.STORE_RANGE:
                self._store_range()
            case Action.REDEEM_TOKEN:
                self.config = self._enrolment.redeem(self.config)
            case Action.STORE_KEY:
                self._enrolment.store_key(self.config)
            case Action.RESTORE_KEY:
                self._enrolment.restore_key()
            case Action.CONFIRM_MEMBERSHIP:
                if "router" in self._started or self._enrolment.is_member():
                    self._enrolment.confirm(self.config)
            case Action.STORE_SECRET_COPY:
                self._enrolment.finish(self.config)

            case Action.CREATE:
                supervisor.create(self._describe_new(name), target)
            case Action.START:
                self._start(supervisor, name, target)
            case Action.WAIT:
                supervisor.wait(self._describe(name), target, is_new=name in self._started)
                self._router_switch.close()
            case Action.STOP:
                if name == "router" and not self._is_rolling_back:
                    self._hold_dns_socket()
                supervisor.stop(target)
            case Action.ENABLE_RESTART:
                own_containers.set_restart_policy(client, target, self._find_restart_policy(name))
            case Action.DISABLE_RESTART:
                own_containers.set_restart_policy(client, target, own_containers.NO_RESTART)
            case Action.RENAME:
                own_containers.rename_container(client, target, before.names[name])
            case Action.REMOVE:
                supervisor.remove(target)
            case Action.REMOVE_WITH_NETWORK:
                remove_plugin(client, host, target, self.config.network_name)
            case Action.TURN_OFF:
                plan_stop = plan_stop_plugin if name == "plugin" else plan_stop_proxy
                execute_plan(plan_stop(client, host, settings, reporter))

            case Action.SAVE_NAMES:
                save_names(client, before.config.router_settings(settings), reporter)
            case Action.RESTORE_VOLUME:
                state_files.restore_state(client, settings, reporter)
            case Action.COPY_VOLUME:
                state_files.save_state(client, settings, reporter)
            case Action.REMOVE_VOLUME:
                state_files.remove_state_volume(client, settings)
            case Action.REMOVE_WAIT_VOLUME:  # unless a client has already created a container
                own_containers.remove_unused_volume(client, WAIT_VOLUME)
            case Action.MOVE_TO_SERVICES | Action.MOVE_TO_VOLUME:
                state_files.transfer_state(
                    client, settings, to_services=step.action is Action.MOVE_TO_SERVICES
                )

            case Action.BUILD_IMAGE:
                host.ensure_image(client, reporter)
            case Action.PRUNE_IMAGES:
                remove_outdated_images(client)
            case Action.START_RECOVERY_JOB:
                if before.has_units or self._goal.as_services:
                    recovery_job.start_service(settings)
                else:
                    recovery_job.start_container(client, settings)
            case Action.REMOVE_RECOVERY_JOB:
                recovery_job.remove(client)
            case Action.SET_RESUMER_ASIDE:
                resumer.set_aside(client, settings)
            case Action.RESTORE_RESUMER:
                resumer.put_back(client, settings)
            case Action.REMOVE_RESUMERS:
                resumer.remove_resumers(client)
            case Action.RESTORE_UNITS:
                services.restore_units(before.units, before.service_password)
            case Action.REMOVE_UNITS:
                host.uninstall_services()
            case Action.INSTALL_MANAGED:
                old = before.managed if self._is_rolling_back else None
                values = old.values if old else self.config.values("swarm-plugin")
                install_managed_plugin(client, settings, values, reporter)
            case Action.ENABLE_MANAGED:
                enable_managed_plugin(client, reporter)
            case Action.UPDATE_NETWORK:
                update_network(client, self.config, settings, reporter)
            case Action.REMOVE_NETWORK:
                remove_old_network(client, target, reporter)
            case Action.REMOVE_BRIDGE:
                if not (before.has_bridge and host.has_bridge()):
                    host.remove_network_setup(reporter)
            case _:
                assert_never(step.action)

    def _describe_new(self, name: Component) -> Daemon:
        session = self._session
        goal = self._goal
        daemon = describe_daemon(
            name, self.config, session.settings, resumes=goal.resumes, is_service=goal.is_service(name)
        )
        if name == "router" and not goal.upgrades:  # a relaunch also replaces the older clients
            daemon = allow_older_clients(session.client, daemon, session.reporter)
        return daemon

    def _describe(self, name: Component) -> Daemon:
        """Describe an existing daemon as far as is needed to start it and to wait for it."""
        is_old = self._is_rolling_back
        values = self._before.list_instances(name)[0].values if is_old else self.config.values(name)
        return make_daemon(name, *expand_values(values, self._session.settings))

    def _hold_dns_socket(self) -> None:
        if not self._holds_dns_socket:  # install-service stops both the container and the service
            self._router_switch.enter_context(self._session.host.serve_handover())
            self._holds_dns_socket = True

    def _start(self, supervisor: Supervisor, name: Component, target: str) -> None:
        host = self._session.host
        reporter = self._session.reporter
        daemon = self._describe(name)
        if name == "router":
            if not self._is_rolling_back:
                host.allow_bridge_traffic(reporter)
            host.prepare_control_socket(daemon.http_address)
            api = RouterClient(daemon.http_address)
            self._router_switch.enter_context(host.restoring_addresses(self._session.client, api, reporter))
        supervisor.start(daemon, target)
        self._started.add(name)

    def _find_restart_policy(self, name: Component) -> Values:
        if self._is_rolling_back:
            return self._before.containers[name].process.restart_policy
        values = self.config.values(name)
        variable = DOCKER_ARGS[name]
        extra = parse_extra_options(variable, values.get(variable, ""))
        return own_containers.choose_restart_policy(extra, restarts=not values.get("--no-restart"))

    def _store_range(self) -> None:
        """Store the range that a router without --ipalloc-range has kept."""
        values = self.config.values("router")
        if not {"--ipalloc-range", "--ipalloc-default-subnet"}.isdisjoint(values):
            return
        with suppress(NoAllocatorError):
            subnet = str(RouterClient(self._describe("router").http_address).default_subnet())
            if subnet != DEFAULT_RANGE:
                self._session.reporter.notice(f"Keeping the address range {subnet}, which other hosts share.")
                self.config = self.config.with_values("router", {**values, "--ipalloc-range": subnet})
                write_config(self.config)
