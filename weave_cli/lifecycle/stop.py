"""`weave stop`, in an order in which Docker never waits for a missing plugin.

Docker can remove a network only while its driver responds, and each call to a missing driver takes 15 s. So
networks are removed first, and if the plugin is not running, a fallback server responds in its place.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import nullcontext, suppress
from dataclasses import replace
from itertools import chain

from weave_cli.base.constants import (
    GLOBAL_DRIVER,
    PROXY_CONTAINER,
    SHARED_LABEL,
    TAP_DEVICE,
    WAIT_TIMEOUT_S,
    image_name,
)
from weave_cli.base.error_codes import NoticeCode
from weave_cli.base.errors import DockerError, WeaveError
from weave_cli.base.plan import PlannedAction, removal, removals
from weave_cli.deploy.config.host_config import HostConfig, write_config
from weave_cli.deploy.config.launch_options import Component
from weave_cli.deploy.config.lost_options import add_daemons, find_config, load_config
from weave_cli.deploy.container_copies import ContainerCopy, copy_container
from weave_cli.deploy.helper import recovery_job
from weave_cli.deploy.helper.resume_container import create_resumer, stop_resumers
from weave_cli.deploy.host_state import HostState
from weave_cli.deploy.image.builder import find_image
from weave_cli.deploy.observation import describe_foreign, find_component, observe_processes
from weave_cli.engine import lookup, networks
from weave_cli.engine.attachments import list_attachments, list_driver_networks
from weave_cli.engine.connection.client import Docker
from weave_cli.engine.container_values import OurContainer
from weave_cli.engine.networks import WeaveNetwork
from weave_cli.lifecycle.executor import execute
from weave_cli.lifecycle.operations import daemons, storage
from weave_cli.lifecycle.operations.swarm_plugin import (
    disable_managed_plugin,
    explain_kept_plugin,
    find_stoppable,
)
from weave_cli.lifecycle.session import Session
from weave_cli.lifecycle.steps import Step
from weave_cli.local.builds import is_outdated
from weave_cli.net.reserved_networks import is_refused_by


def observe_for_removal(session: Session) -> HostState:
    """Observe the session's daemons, even if the configuration is damaged. Raises NameInUseError."""
    state = observe_processes(session.client, session.settings, HostConfig(), session.components)
    for name, container in state.foreign.items():
        if name not in state.services and container.name == state.names[name]:
            raise describe_foreign(container)
    return state


def plan_stop(session: Session, state: HostState, only: Component | None) -> Iterator[Step]:
    """Stop the session's daemons, or `only` one. Containers stay connected."""
    if "router" in session.components:  # otherwise recovery may still have to repair the other daemons
        yield Step(storage.close).showing(recovery_job.list_removals(session.client))
    yield Step(record_stop, only)
    yield from _plan_daemon(session, state, only) if only else _plan_all(session, state)
    yield Step(storage.copy_volume)


def _plan_all(session: Session, state: HostState) -> Iterator[Step]:
    """Stop everything, and leave the resumer in the place of the router's container."""
    yield Step(kill_resumers)
    if "plugin" in session.components:
        yield from _plan_daemon(session, state, "plugin")
    yield from _plan_daemon(session, state, "router")
    yield from _plan_resumer(session, state)  # at once: a repeated stop would find no router
    if state.list_instances("proxy"):  # only `weave stop-proxy` reports that no proxy runs
        yield from _plan_daemon(session, state, "proxy")


def _plan_resumer(session: Session, state: HostState) -> Iterator[Step]:
    running = {name: item.process for name, item in state.containers.items() if item.is_running}
    if "router" in running:
        copies = []
        if any(map(is_outdated, running.values())):
            copies = [copy_container(session.client, container) for container in running.values()]
        yield Step(leave_resumer, running["router"], copies)
    elif (router := state.containers.get("router")) and not is_outdated(router.process):
        yield Step(leave_resumer, router.process, [])  # a killed stop may have ended it


def _plan_daemon(session: Session, state: HostState, name: Component) -> Iterator[Step]:
    """Remove a daemon. The proxy's volume stays, because containers created through it need it to start."""
    if name == "plugin":
        yield from _plan_plugin(session, state)
        return
    if not state.find_running(name):
        label = "Weave" if name == "router" else "Proxy"
        session.reporter.notice(f"{label} is not running.", NoticeCode.NOT_RUNNING)
    for instance in state.list_instances(name):
        step = plan_removal(instance.process)
        if name == "router" and instance.is_running:  # the kernel removes this device with the router
            taps = removals("device", lambda: {TAP_DEVICE}.intersection(session.host.list_devices()))
            step.showing(chain(step.shown, taps))
        yield step
        if name == "proxy":
            yield Step(warn_about_proxied)


def _plan_plugin(session: Session, state: HostState) -> Iterator[Step]:
    """Remove the plugin, and the unused networks that it creates again at its next start."""
    managed, in_use = find_stoppable(session.client)
    if managed is None and not state.find_running("plugin"):
        session.reporter.notice("Plugin is not running.", NoticeCode.NOT_RUNNING)
    if in_use:
        session.reporter.notice(explain_kept_plugin(in_use), NoticeCode.NETWORK_KEPT)
    elif managed is not None:
        yield Step(disable_managed_plugin).showing([PlannedAction("disable", "plugin", managed.name)])
    plugins = [instance.process for instance in state.list_instances("plugin")]
    # An earlier stop may have left the network. But a plugin that another init system runs still needs it.
    if plugins or not session.host.is_plugin_listening():
        yield from _plan_plugin_removal(session, plugins, _find_network_name(session))
    yield Step(clean_up_sockets).showing(removals("socket", session.host.list_sockets))


def _find_network_name(session: Session) -> str:
    """Return the name of the plugin's default network. A damaged configuration must not prevent a stop."""
    with suppress(WeaveError):
        return find_config(session.client, session.settings).network_name
    with suppress(WeaveError):
        return add_daemons(session.client, session.settings, HostConfig()).network_name
    return HostConfig().network_name


def turn_off(session: Session, name: Component) -> None:
    execute(session, _plan_daemon(session, observe_for_removal(replace(session, components=[name])), name))


def kill_resumers(session: Session) -> None:
    stop_resumers(session.client)


def leave_resumer(session: Session, router: OurContainer, copies: list[ContainerCopy]) -> None:
    resume = f"'docker start {router.name}'"
    try:
        if not is_outdated(router):
            has_name = lookup.find_image_id(session.client, router.image) == router.image_id
            create_resumer(
                session.client, session.settings, copies, router.image if has_name else router.image_id
            )
            return
        if find_image(session.client) in ("current", "aged"):
            create_resumer(session.client, session.settings, copies, image_name())
            session.reporter.notice(
                f"Stopped a different build of weave ({router.version}). 'weave launch --resume' starts the"
                f" installed build; {resume} would restart the stopped one.",
                NoticeCode.OUTDATED,
            )
            return
        reason = f"there is no current image {image_name()}"
    except WeaveError as error:
        reason = error.message
    session.reporter.notice(
        f"WARNING: {resume} will not work: {reason}. Use 'weave launch --resume' instead."
    )


def remove_with_network(session: Session, plugin: OurContainer, network_name: str) -> None:
    """Remove the plugin's container and its network without messages, to undo a launch."""
    session = replace(session, reporter=_SilentReporter())
    execute(session, [*_plan_plugin_removal(session, [plugin], network_name), Step(clean_up_sockets)])


def _plan_plugin_removal(session: Session, plugins: list[OurContainer], network_name: str) -> Iterator[Step]:
    if plugins and not all(row.is_our_default for row in networks.list_named(session.client, network_name)):
        notice = f"Network {network_name} stays, because weave did not create it as its default network."
        session.reporter.notice(notice, NoticeCode.NETWORK_KEPT)
    actions = []
    for network in networks.list_default_networks(session.client, network_name):
        if network.describe_members():
            session.reporter.notice(_explain_kept_network(network), NoticeCode.NETWORK_KEPT)
        elif _is_spare(session.client, network):
            actions.append(removal("network", network.name))
    if any(plugin.is_running for plugin in plugins):
        yield Step(remove_network, network_name).showing(actions)
        actions = []
    yield from map(plan_removal, plugins)
    # A plugin that died left its network; one that was just starting may have created it only now.
    yield Step(remove_network, network_name, needs_fallback=True).showing(actions)
    # A running plugin would create these again at once.
    if copies := _list_unused_copies(session.client):
        yield Step(remove_copies).showing([removal("network", network.name) for network in copies])


def _list_unused_copies(client: Docker) -> list[WeaveNetwork]:
    """Return Docker's copies of shared networks that no container needs, not even one that has never run."""
    rows = list_driver_networks(client)
    names = {
        row.name for row in rows if row.driver == GLOBAL_DRIVER and row.labels.get(SHARED_LABEL) == row.name
    }
    if not names:
        return []
    names -= {attachment.network for attachment in list_attachments(client, rows, names)}
    ids = {row.id for row in rows if row.name in names and SHARED_LABEL in row.labels}
    return [
        network
        for network in networks.list_our_networks(client)
        if network.id in ids and _is_spare(client, network)
    ]


def _is_spare(client: Docker, network: WeaveNetwork) -> bool:
    """Whether the network is unused, and Docker could create it again."""
    return not network.describe_members() and not is_refused_by(client.facts.version, network.name)


def remove_copies(session: Session) -> None:
    """Otherwise a prune would wait 45 s for the missing plugin at each of them."""
    with session.host.serve_fallback():
        for network in _list_unused_copies(session.client):
            _remove_or_warn(session, network, needs_fallback=False)


def remove_network(session: Session, name: str, *, needs_fallback: bool = False) -> None:
    for network in networks.list_default_networks(session.client, name):
        if _is_spare(session.client, network):
            _remove_or_warn(session, network, needs_fallback=needs_fallback)


def _remove_or_warn(session: Session, network: WeaveNetwork, *, needs_fallback: bool) -> None:
    session.reporter.progress(f"removing network {network.name}")
    with session.host.serve_fallback() if needs_fallback else nullcontext():
        try:
            networks.remove_network(session.client, network.id, name=network.name)
        except DockerError as error:
            session.reporter.notice(
                f"WARNING: {error.message}\nDocker may be slow with it until weave is launched again.",
                NoticeCode.NETWORK_KEPT,
            )


def _explain_kept_network(network: WeaveNetwork) -> str:
    """Return the warning for a network that running or stopped containers use."""
    if not network.attached:
        stopped = ", ".join(network.stopped)
        return f"Network {network.name} stays: stopped containers would not start without it: {stopped}."
    return (
        f"WARNING: network {network.name} stays, because containers are attached:"
        f" {network.describe_members()}.\nDocker may be slow with them until weave is launched again."
    )


def clean_up_sockets(session: Session) -> None:
    """Remove sockets without a listener, and the fail-fast spec if no network of ours is left."""
    session.host.remove_dead_sockets()
    if not networks.list_our_networks(session.client):
        session.host.remove_failfast_spec()


class _SilentReporter:
    """A Reporter that discards everything."""

    def progress(self, text: str) -> None: ...

    def notice(self, text: str, code: NoticeCode = NoticeCode.NOTE) -> None: ...


def warn_about_proxied(session: Session) -> None:
    """Warn about containers that need the proxy when they start again."""
    names = lookup.list_proxied(session.client)
    if names:
        session.reporter.notice(
            f"These containers need the proxy to start: {', '.join(names)}.\n"
            f"Without it, they start {WAIT_TIMEOUT_S // 60} minutes late and without the network."
            " Start it again, or recreate them without the proxy.",
            NoticeCode.PROXY_NEEDED,
        )


def plan_removal(daemon: OurContainer) -> Step:
    """Return the step that removes a daemon's container, or stops its service."""
    act, kind = ("stop", "service") if daemon.is_service else ("remove", "container")
    return Step(daemons.remove, daemon.name).showing([PlannedAction(act, kind, daemon.name)])


def record_stop(session: Session, only: Component | None) -> None:
    """Migrate the configuration while the daemons exist, and note a daemon that is stopped on its own."""
    try:
        config = load_config(session.client, session.settings)
        is_known = only in config.daemons or (only == "proxy" and config.has_unused_proxy)
        if only and only != "router" and is_known:
            write_config(replace(config, stopped=config.stopped | {only}))
    except WeaveError as error:
        session.reporter.notice(f"WARNING: the options for the next launch are not stored: {error.message}")


def prepare_next_launch(session: Session) -> None:
    """Build the image before the router stops. A failure does not prevent the stop.

    Otherwise the launch would build the image while the sleeve overlay and weaveDNS are down.
    """
    router = find_component(session.client, session.settings.router_container)
    if router is None or not router.is_running:
        return
    try:
        if not router.is_service or find_component(session.client, PROXY_CONTAINER) is not None:
            session.host.ensure_image(session.client, session.reporter)
    except WeaveError as error:
        session.reporter.notice(f"WARNING: the image for the next launch was not built: {error.message}")
