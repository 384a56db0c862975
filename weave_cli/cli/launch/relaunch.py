"""`weave relaunch`: applies changed options and a new build to the daemons that they affect.

Daemons are replaced one at a time, and each one's options are stored just before it starts. So the stored
configuration describes what runs even if the command is killed, and repeating the command finishes it.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator
from contextlib import ExitStack, nullcontext
from dataclasses import replace
from functools import cached_property
from typing import Final

from weave_cli.attach.name_transfer import save_names
from weave_cli.base.error_codes import Code, NoticeCode
from weave_cli.base.errors import HostError, UsageError, WeaveError
from weave_cli.base.interrupts import undone_by
from weave_cli.base.names import SWARM_DRIVER, image_name
from weave_cli.base.plan import PlannedAction, execute_plan, removal
from weave_cli.base.reporter import Reporter
from weave_cli.base.settings import Settings
from weave_cli.cli.launch.launch import finish_launch, start_daemons, warn_about_losses
from weave_cli.cli.launch.local_host import Host
from weave_cli.cli.launch.planning import apply_options, check_daemon, describe_daemon
from weave_cli.cli.launch.stop import find_component, plan_stop_plugin, plan_stop_proxy, release_network
from weave_cli.cli.launch.supervisors import Services, choose_supervisors
from weave_cli.cli.launch.swarm_plugin import enable_managed_plugin, install_managed_plugin
from weave_cli.cli.members.enrolment import Enrolment
from weave_cli.deploy.builds import is_outdated
from weave_cli.deploy.config_migration import find_config, use_stored_name
from weave_cli.deploy.config_values import DOCKER_ARGS, collect_values, format_values, list_changed
from weave_cli.deploy.extra_options import parse_extra_options
from weave_cli.deploy.host_config import HostConfig, write_config
from weave_cli.deploy.image.builder import find_image, list_outdated_images
from weave_cli.deploy.launch_options import COMPONENTS, Component, LaunchOptions, container_name
from weave_cli.deploy.managed_plugin import find_ours
from weave_cli.deploy.state_files import using_state
from weave_cli.engine import lookup
from weave_cli.engine.client import Docker

#: The options from which the plugin creates its Docker network, which Docker cannot change afterwards.
_NETWORK_OPTIONS: Final = frozenset(
    {"--ipalloc-range", "--ipalloc-default-subnet", "--ipv6", "--ipv6-subnet"}
    | {"--mesh-network-name", "--no-multicast-route"}
)


class Relaunch:
    """One run of `weave relaunch`, which restarts the daemons whose options or build changed.

    The constructor checks everything and changes nothing. Then call `list_actions` or `run`.
    """

    def __init__(
        self,
        client: Docker,
        host: Host,
        settings: Settings,
        options: LaunchOptions,
        reporter: Reporter,
        *,
        recreate: Collection[Component] = (),
        force: bool = False,
    ) -> None:
        self._client, self._host, self._reporter = client, host, reporter
        self._old = old = find_config(client, settings)
        self._settings = settings = use_stored_name(settings, old)
        self._supervisors = choose_supervisors(client, host, settings, reporter)
        self._existing = {
            name: daemon
            for name in COMPONENTS
            if (daemon := find_component(client, container_name(name, settings)))
        }
        self._enrolment = Enrolment(client, settings, options, reporter)
        new = self._change_config(options, recreate)
        if "router" in new.daemons:
            new = self._enrolment.prepare(old, new, keeps_stored=True, force=force)
        self._new = new
        self._starts = [
            name for name in COMPONENTS if new.should_run(name) and (name in recreate or self._is_stale(name))
        ]
        self._stops = [name for name in self._existing if name in new.disabled]
        for name in self._starts:
            running = old if name in self._existing else None
            self._new = check_daemon(client, host, settings, reporter, name, self._new, running)
        managed = find_ours(client)
        self._updates_managed = managed is not None and (
            is_outdated(managed) or old.values("swarm-plugin") != new.values("swarm-plugin")
        )
        self._needs_image = self._updates_managed or not all(map(self._is_service, self._starts))

    def _change_config(self, options: LaunchOptions, recreate: Collection[Component]) -> HostConfig:
        old, settings = self._old, self._settings
        if not old.daemons or ("router" in recreate and "router" not in old.daemons):
            raise HostError(
                "this host has no stored configuration",
                hint="Run 'weave launch' with the options you want.",
                code=Code.ROUTER_ABSENT,
            )
        given = collect_values(options, settings)
        if both := sorted(
            name for name in options.unset.intersection(given) if name in options.daemon_values
        ):
            raise UsageError(f"{both[0]} is both given and unset", hint="Omit one or the other.")
        for variable in DOCKER_ARGS.values():
            parse_extra_options(variable, given.get(variable, ""))
        switches = options.list_switched(settings)
        enabled = {*recreate, *self._existing, *(name for name, is_on in switches.items() if is_on)}
        new = apply_options(old, {*old.daemons, *enabled}, options, settings, keeps_stored=True)
        variable = "WEAVE_CONTAINER_NAME"
        if variable in list_changed(old.values("router"), new.values("router")):
            raise UsageError(
                f"{variable} cannot be changed, because the router's volume is named after it",
                hint="To use another name, run 'weave reset' and launch again.",
            )
        affected = {name for values in new.daemons.values() for name in values}
        for name in sorted(given.keys() - affected - options.unset):
            self._reporter.notice(f"WARNING: {name} has no effect without its daemon.", NoticeCode.IGNORED)
        if "router" not in new.daemons and (options.encrypt or options.token or options.has_password):
            raise HostError(
                "the router was never launched", hint="Use 'weave launch'.", code=Code.ROUTER_ABSENT
            )
        disabled = (old.disabled - enabled) | {name for name, is_on in switches.items() if not is_on}
        return replace(new, disabled=disabled, stopped=old.stopped - enabled)

    def _list_changed(self, component: Component) -> list[str]:
        return list_changed(self._old.values(component), self._new.values(component))

    def _changes_network(self) -> bool:
        return not _NETWORK_OPTIONS.isdisjoint(self._list_changed("router") + self._list_changed("plugin"))

    def _is_service(self, component: Component) -> bool:
        return isinstance(self._supervisors[component], Services)

    def _is_stale(self, component: Component) -> bool:
        """Whether the daemon is not running, or not with the new options and the installed build."""
        daemon = self._existing.get(component)
        if daemon is None or not daemon.is_running or is_outdated(daemon) or self._list_changed(component):
            return True
        if component == "router" and self._changes_secret():
            return True
        if component == "plugin" and self._changes_network():
            return True
        return not daemon.is_service and daemon.image_id != self._usable_image_id

    @cached_property
    def _usable_image_id(self) -> str | None:
        """The ID of the image before the relaunch; None if it is missing or has outdated libraries."""
        return (
            None if find_image(self._client) == "aged" else lookup.find_image_id(self._client, image_name())
        )

    def _changes_secret(self) -> bool:
        return (self._old.password, self._old.is_member) != (self._new.password, self._new.is_member)

    def list_actions(self) -> Iterator[PlannedAction]:
        if self._needs_image and find_image(self._client) != "current":
            yield PlannedAction(act="build", kind="image", name=image_name())
        for section, values in self._new.daemons.items():
            for name in list_changed(self._old.values(section), values):
                text = " ".join(format_values({name: values[name]})) if name in values else name
                kind = "option" if name.startswith("-") else "variable"
                yield PlannedAction("set" if name in values else "unset", kind, text, f"of the {section}")
        if self._changes_secret():
            yield PlannedAction("unset" if self._new.password is None else "set", "password", "of the router")
        for name in (*self._starts, *self._stops):
            act = "stop" if name in self._stops else "replace" if name in self._existing else "start"
            kind = "service" if self._is_service(name) else "container"
            yield PlannedAction(act, kind, self._supervisors[name].name(name))
        if self._updates_managed:
            yield PlannedAction(act="replace", kind="plugin", name=SWARM_DRIVER)
        yield from (removal("image", name) for name in list_outdated_images(self._client))

    def run(self) -> dict[Component, str]:
        """Return the container IDs or unit names of the running daemons."""
        client, host, settings, reporter = self._client, self._host, self._settings, self._reporter
        write_config(self._old)
        if self._needs_image:
            host.ensure_image(client, reporter)
        if "router" in self._starts:
            if not self._enrolment.is_joining:
                warn_about_losses(client, settings, self._old, reporter)
            save_names(client, self._old.router_settings(settings), reporter)
            self._new = self._enrolment.redeem(self._new)
        elif self._enrolment.is_member():
            self._enrolment.confirm(self._new)
        ids = {name: daemon.id for name, daemon in self._existing.items() if name not in self._stops}
        ids |= self._replace_daemons()
        for name in self._stops:
            plan = plan_stop_plugin if name == "plugin" else plan_stop_proxy
            execute_plan(plan(client, host, settings, reporter))
        write_config(self._new)
        if "router" not in self._existing and self._new.should_run("plugin"):
            enable_managed_plugin(client, reporter)
        finish_launch(client, host, settings, reporter, self._new, ids, checks_firewall=bool(self._starts))
        if not (self._starts or self._stops or self._updates_managed):
            reporter.notice("Nothing to restart: all daemons are up to date.", NoticeCode.NOTHING_TO_DO)
        return ids

    def _replace_daemons(self) -> dict[Component, str]:
        client, host, settings, reporter = self._client, self._host, self._settings, self._reporter
        restores: dict[Component, Callable[[], None]] = {}
        started: dict[Component, str] = {}
        with ExitStack() as stack:
            stack.enter_context(using_state(client, settings, reporter))
            stack.enter_context(undone_by(lambda: self._roll_back(restores)))
            config = replace(self._new, daemons=self._old.daemons)
            for name in self._starts:
                supervisor, existing = self._supervisors[name], self._existing.get(name)
                daemon = describe_daemon(name, self._new, settings, resumes=not self._enrolment.is_joining)
                if existing is not None and existing.is_running:
                    previous = describe_daemon(name, self._old, settings)
                    restores[name] = supervisor.make_restore(existing, previous)
                    if name == "plugin" and self._changes_network():
                        release_network(client, host, self._old.network_name, reporter)
                supervisor.prepare([daemon])
                config = config.with_values(name, self._new.values(name))
                with host.serve_handover() if name == "router" else nullcontext():
                    supervisor.vacate(name)
                    started |= start_daemons(
                        stack, host, reporter, self._supervisors, {name: daemon}, config, self._enrolment
                    )
            if self._updates_managed:
                install_managed_plugin(client, settings, self._new.values("swarm-plugin"), reporter)
        return started

    def _roll_back(self, restores: dict[Component, Callable[[], None]]) -> None:
        for name, restore in restores.items():
            try:
                restore()
                self._reporter.notice(f"The {name} was rolled back.", NoticeCode.ROLLED_BACK)
            except WeaveError as error:
                self._reporter.notice(
                    f"WARNING: the previous {name} did not start either: {error.message}\n"
                    "Its options are stored. Fix the cause, then run 'weave relaunch'."
                )
