"""The path that all launch commands take: observe, recover, choose a goal, check, plan, execute."""

from __future__ import annotations

from collections.abc import Callable, Collection
from contextlib import ExitStack
from dataclasses import replace
from functools import partial

from weave_cli.base.constants import DEFAULT_RANGE
from weave_cli.base.daemon_changes import announce_change
from weave_cli.base.error_codes import Code, NoticeCode
from weave_cli.base.errors import HostError, WeaveError
from weave_cli.base.interrupts import FINISHED, INCOMPLETE, Interrupted, undoing, uninterruptible
from weave_cli.deploy.config import flags
from weave_cli.deploy.config.host_config import list_ignored
from weave_cli.deploy.config.launch_options import COMPONENTS, Component, LaunchOptions
from weave_cli.deploy.config.lost_options import find_config, use_stored_name
from weave_cli.deploy.config.stored_limit import list_only_networks
from weave_cli.deploy.host_changes import list_host_changes
from weave_cli.deploy.host_state import HostState
from weave_cli.deploy.observation import find_component
from weave_cli.deploy.systemd import services
from weave_cli.deploy.systemd.service_units import UNITS
from weave_cli.engine.connection.docker_retry import DockerRetry
from weave_cli.lifecycle import goals, interrupted_changes, notices, record, user_owned_notices
from weave_cli.lifecycle.checks import daemons as checks
from weave_cli.lifecycle.checks.proxy import confirm_ca, find_proxy_obstacle, is_weaker_than_docker
from weave_cli.lifecycle.checks.releases import check_router_release, check_upgrade
from weave_cli.lifecycle.executor import execute
from weave_cli.lifecycle.membership.enrolment import Enrolment
from weave_cli.lifecycle.observation import observe
from weave_cli.lifecycle.planner import Planner
from weave_cli.lifecycle.reset import plan_reset
from weave_cli.lifecycle.session import LaunchSession, Session
from weave_cli.lifecycle.steps import Step
from weave_cli.lifecycle.stop import observe_for_removal, plan_stop, prepare_next_launch
from weave_cli.lifecycle.transaction import Goal, Phase, Snapshot, Transaction
from weave_cli.net.addresses import parse_cidr
from weave_cli.router_api.sync import CHANGE_TIMEOUT_S, RouterClient, RouterHangsError, RouterUnreachableError


class Change:
    """Plans the steps to a checked goal. Only `apply` runs them."""

    def __init__(
        self, session: Session, request: goals.LaunchRequest, goal: Goal, unrestored: Snapshot | None
    ) -> None:
        self.session = session
        self.state = request.state
        self._request = request
        self.goal = goal
        self.plan = Planner(goal, self.state, unrestored).plan()

    def apply(self) -> dict[Component, str]:
        """Execute the plan, and return the container IDs or unit names of the goal's daemons."""
        session = self.session
        goal = self.goal
        request = self._request
        created = self.plan.created
        if "router" in goal.run and "router" not in created:
            _check_responds(goal.config.router_settings(session.settings).http_address)
        if "router" in goal.kept:
            request.enrolment.confirm(goal.config)
        elif "router" in created and goal.resumes:
            notices.warn_about_losses(session, self.state.config)
        with announce_change(), notices.watching_connections(session, self.state, goal):
            launch = LaunchSession(**vars(session), config=goal.config, enrolment=request.enrolment)
            self._execute(launch)
            if goal.upgrades:
                notices.report_changes(self.plan, session.reporter)
        config = launch.config
        running = goal.run | goal.kept
        notices.explain_password_change(request, config)
        if goal.is_launch:
            notices.report_launch_options(request, replace(goal, config=config))
        if created and "router" in running:
            subnet = config.get("router", flags.IPALLOC_DEFAULT_SUBNET) or config.get(
                "router", flags.IPALLOC_RANGE
            )
            session.host.check_firewall(parse_cidr(subnet or DEFAULT_RANGE), session.reporter)
        daemons = {name: find_component(session.client, self.state.names[name]) for name in running}
        return {name: daemon.id for name, daemon in daemons.items() if daemon}

    def _execute(self, session: LaunchSession) -> None:
        with ExitStack() as finishing:
            try:
                execute(session, self.plan.change)
                finishing.enter_context(uninterruptible(FINISHED))
            except BaseException as error:
                with undoing(error):
                    if isinstance(error, WeaveError):
                        session.on_error(error)
                    is_rolled_back = self._roll_back(session)
                if isinstance(error, Interrupted) and not is_rolled_back:
                    error.outcome = INCOMPLETE
                raise
            if failure := interrupted_changes.conclude(session, self.plan.finish):
                raise failure

    def _roll_back(self, session: LaunchSession) -> bool:
        """Restore as much as possible, and return whether that was everything."""
        try:
            failure = interrupted_changes.roll_back(session, self.plan.transaction, self.state.config)
        except WeaveError as error:
            failure = error
        if failure:
            session.reporter.notice(
                f"WARNING: the rollback is incomplete: {failure.message}\n"
                "Fix the cause, then run 'weave relaunch'."
            )
        return failure is None


def _check_responds(http_address: str) -> None:
    """Raise RouterHangsError if the router that a change keeps is frozen: each step would wait for it."""
    try:
        RouterClient(http_address, timeout_s=CHANGE_TIMEOUT_S).get_status()
    except RouterHangsError as error:
        hint = "Nothing was changed. Try again, or restart the router: weave relaunch --recreate router"
        raise RouterHangsError(error.message, hint=hint) from error
    except RouterUnreachableError:
        pass  # it may be starting, which the change waits for


def _recover_and_plan(
    session: Session,
    options: LaunchOptions,
    make_goal: Callable[[goals.LaunchRequest], Goal],
    *,
    may_rename_router: bool = False,
) -> Change:
    """Finish or undo an earlier change, then plan this one. Raises WeaveError to refuse the command."""
    config = find_config(session.client, session.settings)
    for message in list_ignored():
        session.reporter.notice(f"WARNING: {message}.", NoticeCode.IGNORED)
    if not may_rename_router or goals.keeps_stored_options(config, options, "router"):
        session = replace(session, settings=use_stored_name(session.settings, config))
    state = observe(session.client, session.settings, config, session.components)
    interrupted = interrupted_changes.find_transaction(session, state)
    state, unrestored = _recover(session, state, interrupted)
    enrolment = Enrolment(session.client, session.settings, options, session.reporter)
    request = goals.LaunchRequest(options, session.settings, state, enrolment, session.reporter, interrupted)
    goal = _omit_unsupported_proxy(session, options, make_goal(request))
    if goal.upgrades:
        request, goal = _follow_host(session, request, goal)
    return Change(session, request, _check_goal(session, options, state, goal), unrestored)


def _follow_host(
    session: Session, request: goals.LaunchRequest, goal: Goal
) -> tuple[goals.LaunchRequest, Goal]:
    """Make a relaunch also repair what has changed on the host since the launch."""
    state = request.state
    running = {name: instance.process for name in COMPONENTS if (instance := state.find_running(name))}
    if running.keys() - {"proxy"}:  # otherwise the daemons' start writes the files
        state = replace(state, missing_files=tuple(session.host.list_missing_files("plugin" in running)))
    changes = list_host_changes(session.client, session.settings, goal.config, running)
    outdated = goal.run.intersection(change.component for change in changes)
    if "proxy" in goal.run and is_weaker_than_docker(goal.config.values("proxy"), session.settings):
        outdated |= {"proxy"}
    return replace(request, state=state), replace(goal, recreate=goal.recreate | outdated)


def _recover(
    session: Session, state: HostState, transaction: Transaction | None
) -> tuple[HostState, Snapshot | None]:
    """Return the state after the recovery, and the earlier snapshot if that could not be fully restored."""
    if transaction is None or transaction.phase is Phase.STARTING:
        return state, None
    if session.is_dry_run:
        session.reporter.notice("An earlier change is incomplete, and would be finished or undone first.")
        return state, None
    with uninterruptible(INCOMPLETE):
        error = interrupted_changes.recover(session, transaction)
    config = find_config(session.client, session.settings)
    state = observe(session.client, session.settings, config, session.components)
    if error is None:
        return state, None
    if state.staged:
        raise error
    # This command's options may be what the daemon needs.
    session.reporter.notice(f"WARNING: an earlier change is incomplete: {error.message}")
    return state, transaction.before if transaction.phase is Phase.SWITCHING else None


def _omit_unsupported_proxy(session: Session, options: LaunchOptions, goal: Goal) -> Goal:
    if "proxy" not in goal.run or not (obstacle := find_proxy_obstacle(session.client)):
        return goal
    remedy = "Use 'docker run --net=weave' or 'weave attach' on this host."
    if listed := list_only_networks(goal.config):
        remedy = f"Use 'docker run --net={listed[0]}' on this host."
    if goal.run | goal.kept == {"proxy"} or options.proxy:
        raise HostError(obstacle, hint=remedy, code=Code.START_FAILED)
    session.reporter.notice(f"Launching without the proxy: {obstacle}.\n{remedy}", NoticeCode.PROXY_ABSENT)
    config = replace(goal.config, disabled=goal.config.disabled | {"proxy"})
    return replace(goal, config=config, run=goal.run - {"proxy"})


def _check_goal(session: Session, options: LaunchOptions, state: HostState, goal: Goal) -> Goal:
    """Raise WeaveError if a new daemon cannot start. Returns the goal with the proxy's defaults."""
    config = goal.config
    checks.check_values(config, goal.run)
    created = Planner(goal, state).plan().created
    if goal.is_launch and "router" not in created and (created or goal.installs_managed):
        check_router_release(config.router_settings(session.settings).http_address)
    if "proxy" in goal.run.intersection(created):
        values = confirm_ca(config.values("proxy"), session.settings, is_given=bool(options.tlscacert))
        config = config.with_values("proxy", values)
    for name in created:
        if goal.is_service(name):
            services.check_name(UNITS[name])
        if name in goal.run:
            checks.check_name(state, name, is_service=goal.is_service(name))
            config = checks.check_daemon(
                session.client, session.host, session.settings, session.reporter, name, config, state
            )
    user_owned_notices.report_used(session, [name for name in created if not goal.is_service(name)])
    return replace(goal, config=config)


def prepare_launch(session: Session, options: LaunchOptions, only: Component | None = None) -> Change:
    session = replace(session, components=["proxy"] if only == "proxy" else COMPONENTS)
    return _recover_and_plan(
        session,
        options,
        lambda request: goals.make_launch_goal(request, only=only),
        may_rename_router=only in (None, "router"),
    )


def prepare_managed(session: Session, options: LaunchOptions) -> Change:
    checks.check_swarm(session.client)
    return _recover_and_plan(replace(session, components=()), options, goals.make_managed_goal)


def prepare_relaunch(
    session: Session, options: LaunchOptions, recreate: Collection[Component] = (), *, force: bool = False
) -> Change:
    change = _recover_and_plan(
        session, options, lambda request: goals.make_relaunch_goal(request, recreate=recreate, force=force)
    )
    if not force:
        check_upgrade(change.state, session.settings)
    return change


def prepare_services(session: Session, *, as_services: bool) -> Change:
    change = _recover_and_plan(
        session, LaunchOptions(), lambda request: goals.make_service_goal(request, as_services=as_services)
    )
    check_upgrade(change.state, session.settings)
    return change


def prepare_stop(session: Session, only: Component | None = None) -> list[Step]:
    """Plan a stop. It stores no transaction, because it must work on a full disk and can be repeated."""
    session = _select_daemons(session, only)
    if not session.is_dry_run:
        try:
            interrupted_changes.recover_host(session)
        except WeaveError as error:
            if record.exists():
                session.reporter.notice(f"WARNING: an earlier change is incomplete: {error.message}")
        if "router" in session.components:
            prepare_next_launch(session)
    return list(plan_stop(session, observe_for_removal(session), only))


def prepare_reset(
    session: Session,
    retry: DockerRetry,
    *,
    force: bool,
    keep_config: bool = False,
    dns_steps: Collection[Step] = (),
) -> list[Step]:
    session = _select_daemons(session, None)
    plan = partial(plan_reset, force=force, keep_config=keep_config, dns_steps=dns_steps)
    return retry.run(lambda: list(plan(session, observe_for_removal(session), retry)))


def _select_daemons(session: Session, only: Component | None) -> Session:
    if only:
        return replace(session, components=[only])
    return replace(session, components=COMPONENTS if session.settings.wants_plugin else ["router", "proxy"])
