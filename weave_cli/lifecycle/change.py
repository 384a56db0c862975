"""The path that all launch commands take: observe, choose a goal, check, plan, execute."""

from __future__ import annotations

from collections.abc import Callable, Collection
from dataclasses import replace
from functools import partial

from weave_cli.base.error_codes import Code, NoticeCode
from weave_cli.base.errors import HostError
from weave_cli.base.names import DEFAULT_RANGE
from weave_cli.deploy.config_migration import find_config, use_stored_name
from weave_cli.deploy.launch_options import COMPONENTS, Component, LaunchOptions
from weave_cli.deploy.observation import find_component, observe
from weave_cli.lifecycle import goals, notices
from weave_cli.lifecycle.checks import daemons as checks
from weave_cli.lifecycle.checks.proxy import find_proxy_obstacle
from weave_cli.lifecycle.executor import Executor, Session
from weave_cli.lifecycle.membership.enrolment import Enrolment
from weave_cli.lifecycle.planner import plan_change
from weave_cli.lifecycle.steps import Goal
from weave_cli.net.addresses import parse_cidr


class Change:
    """A checked plan. The constructor changes nothing, and raises WeaveError to refuse the command."""

    def __init__(
        self,
        session: Session,
        options: LaunchOptions,
        make_goal: Callable[[goals.Request], Goal],
        *,
        may_rename_router: bool = False,
    ) -> None:
        client = session.client
        reporter = session.reporter
        config = find_config(client, session.settings)
        if not may_rename_router or goals.keeps_stored_options(config, options, "router"):
            session = replace(session, settings=use_stored_name(session.settings, config))
        self.session = session
        self.state = state = observe(client, session.settings, config, session.components)
        enrolment = Enrolment(client, session.settings, options, reporter)
        self._request = goals.Request(options, session.settings, state, enrolment, reporter)
        goal = self._omit_unsupported_proxy(make_goal(self._request))
        config = goal.config
        checks.check_values(config, goal.run)
        for name in plan_change(goal, state).list_created():
            if name in goal.run:
                checks.check_name(state, name, is_service=goal.is_service(name))
                config = checks.check_daemon(
                    client, session.host, session.settings, reporter, name, config, state
                )
        self.goal = replace(goal, config=config)
        self.plan = plan_change(self.goal, state)

    def _omit_unsupported_proxy(self, goal: Goal) -> Goal:
        if "proxy" not in goal.run or not (obstacle := find_proxy_obstacle(self.session.client)):
            return goal
        remedy = "Use 'docker run --net=weave' or 'weave attach' on this host."
        if goal.run | goal.kept == {"proxy"} or self._request.options.proxy:
            raise HostError(obstacle, hint=remedy, code=Code.START_FAILED)
        self.session.reporter.notice(
            f"Launching without the proxy: {obstacle}.\n{remedy}", NoticeCode.PROXY_ABSENT
        )
        config = replace(goal.config, disabled=goal.config.disabled | {"proxy"})
        return replace(goal, config=config, run=goal.run - {"proxy"})

    def apply(self) -> dict[Component, str]:
        """Execute the plan, and return the container IDs or unit names of the goal's daemons."""
        session = self.session
        goal = self.goal
        request = self._request
        created = self.plan.list_created()
        if "router" in goal.kept:
            request.enrolment.confirm(goal.config)
        elif "router" in created and goal.resumes:
            notices.warn_about_losses(session, self.state.config)
        with notices.watching_connections(session, self.state, goal):
            executor = Executor(session, goal, self.state, request.enrolment)
            executor.execute(self.plan)
            if goal.upgrades:
                notices.report_changes(self.plan, session.reporter)
        config = executor.config
        running = goal.run | goal.kept
        if goal.scope == "launch":
            notices.report_launch_options(request, replace(goal, config=config))
        if created and "router" in running:
            subnet = config.get("router", "--ipalloc-default-subnet") or config.get(
                "router", "--ipalloc-range"
            )
            session.host.check_firewall(parse_cidr(subnet or DEFAULT_RANGE), session.reporter)
        daemons = {name: find_component(session.client, self.state.names[name]) for name in running}
        return {name: daemon.id for name, daemon in daemons.items() if daemon}


def prepare_launch(session: Session, options: LaunchOptions, only: Component | None = None) -> Change:
    session = replace(session, components=["proxy"] if only == "proxy" else COMPONENTS)
    make_goal = partial(goals.make_launch_goal, only=only)
    return Change(session, options, make_goal, may_rename_router=only in (None, "router"))


def prepare_managed(session: Session, options: LaunchOptions) -> Change:
    checks.check_swarm(session.client)
    return Change(replace(session, components=()), options, goals.make_managed_goal)


def prepare_relaunch(
    session: Session, options: LaunchOptions, recreate: Collection[Component] = (), *, force: bool = False
) -> Change:
    return Change(session, options, partial(goals.make_relaunch_goal, recreate=recreate, force=force))


def prepare_recovery(session: Session) -> Change:
    def make_goal(request: goals.Request) -> Goal:
        return replace(goals.make_relaunch_goal(request, (), force=False), scope="recovery")

    return Change(session, LaunchOptions(), make_goal)


def prepare_services(session: Session, *, as_services: bool) -> Change:
    return Change(session, LaunchOptions(), partial(goals.make_service_goal, as_services=as_services))
