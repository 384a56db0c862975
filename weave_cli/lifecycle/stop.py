"""`weave stop`, in an order in which Docker never waits for a missing plugin.

Docker can remove a network only while its driver responds, and each call to a missing driver takes 15 s. So
networks are removed first, and if the plugin is not running, a fallback server responds in its place.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator
from contextlib import nullcontext, suppress
from dataclasses import replace
from functools import partial

from weave_cli.attach.name_transfer import save_names
from weave_cli.base.error_codes import NoticeCode
from weave_cli.base.errors import DockerError, WeaveError
from weave_cli.base.names import PLUGIN_CONTAINER, PROXY_CONTAINER, TAP_DEVICE, WAIT_TIMEOUT_S, image_name
from weave_cli.base.plan import PlannedAction, Step, execute_plan, removal, removals
from weave_cli.base.reporter import Reporter
from weave_cli.base.settings import Settings
from weave_cli.deploy import own_containers, recovery_job, services
from weave_cli.deploy.builds import is_outdated
from weave_cli.deploy.config_migration import add_daemons, find_config, load_config
from weave_cli.deploy.container_copies import ContainerCopy, copy_container
from weave_cli.deploy.host_config import HostConfig, write_config
from weave_cli.deploy.host_state import STAGED_SUFFIX
from weave_cli.deploy.image.builder import find_image
from weave_cli.deploy.launch_options import Component, container_name
from weave_cli.deploy.observation import find_component
from weave_cli.deploy.resumer import create_resumer, stop_resumers
from weave_cli.engine import lookup, networks
from weave_cli.engine.client import Docker
from weave_cli.engine.facts import OurContainer
from weave_cli.engine.networks import WeaveNetwork
from weave_cli.lifecycle.local_host import Host
from weave_cli.lifecycle.operations.swarm_plugin import (
    disable_managed_plugin,
    explain_kept_plugin,
    find_stoppable,
)


def plan_resumable_stop(client: Docker, host: Host, settings: Settings, reporter: Reporter) -> Iterator[Step]:
    """Stop everything, and leave the resumer if the router was running."""
    names = (
        settings.router_container,
        PROXY_CONTAINER,
        *([PLUGIN_CONTAINER] if settings.wants_plugin else []),
    )
    containers = (lookup.find_our_container(client, name) for name in names)
    running = [
        container for container in containers if container and container.is_ours and container.is_running
    ]
    copies = (
        [copy_container(client, container) for container in running] if any(map(is_outdated, running)) else []
    )
    yield Step(partial(stop_resumers, client))
    yield from plan_stop(client, host, settings, reporter)
    if running and running[0].name == settings.router_container:
        yield Step(partial(_leave_resumer, client, settings, running[0], copies, reporter))


def _leave_resumer(
    client: Docker, settings: Settings, router: OurContainer, copies: list[ContainerCopy], reporter: Reporter
) -> None:
    resume = f"'docker start {router.name}'"
    try:
        if not is_outdated(router):
            has_name = lookup.find_image_id(client, router.image) == router.image_id
            create_resumer(client, settings, copies, router.image if has_name else router.image_id)
            return
        if find_image(client) in ("current", "aged"):
            create_resumer(client, settings, copies, image_name())
            reporter.notice(
                f"Stopped a different build of weave ({router.version}). 'weave launch --resume' starts the"
                f" installed build; {resume} would restart the stopped one.",
                NoticeCode.OUTDATED,
            )
            return
        reason = f"there is no current image {image_name()}"
    except WeaveError as error:
        reason = error.message
    reporter.notice(f"WARNING: {resume} will not work: {reason}. Use 'weave launch --resume' instead.")


def plan_stop(client: Docker, host: Host, settings: Settings, reporter: Reporter) -> Iterator[Step]:
    """Stop plugin, router and proxy. Containers stay connected."""
    if settings.wants_plugin:
        yield from plan_stop_plugin(client, host, settings, reporter)
    yield from plan_stop_router(client, host, settings, reporter)
    # Only `weave stop-proxy` reports that no proxy runs.
    if find_component(client, PROXY_CONTAINER) is not None:
        yield from plan_stop_proxy(client, host, settings, reporter)


def plan_stop_router(client: Docker, host: Host, settings: Settings, reporter: Reporter) -> Iterator[Step]:
    """Remove the router's container; its state stays in the volume."""
    daemon = _find_to_stop(client, settings.router_container, "Weave", reporter)
    if daemon is not None:
        yield plan_removal(client, daemon, reporter)
        if daemon.is_running:
            # The kernel removes this device with the router.
            taps = removals("device", lambda: (name for name in host.list_devices() if name == TAP_DEVICE))
            yield Step(lambda: None, taps)


def plan_stop_proxy(client: Docker, _host: Host, _settings: Settings, reporter: Reporter) -> Iterator[Step]:
    """Remove the proxy.

    The volume with the entrypoint stays, because containers created through the proxy need it to start.
    """
    daemon = _find_to_stop(client, PROXY_CONTAINER, "Proxy", reporter)
    if daemon is not None:
        yield plan_removal(client, daemon, reporter)
        yield Step(partial(warn_about_proxied, client, reporter))


def plan_stop_plugin(client: Docker, host: Host, settings: Settings, reporter: Reporter) -> Iterator[Step]:
    """Remove the plugin, and its default network if that is unused."""
    daemon = find_component(client, PLUGIN_CONTAINER)
    managed, in_use = find_stoppable(client)
    if managed is None and (daemon is None or not daemon.is_running):
        reporter.notice("Plugin is not running.", NoticeCode.NOT_RUNNING)
    if in_use:
        reporter.notice(explain_kept_plugin(in_use), NoticeCode.NETWORK_KEPT)
    elif managed is not None:
        disabled = PlannedAction(act="disable", kind="plugin", name=managed.name)
        yield Step(partial(disable_managed_plugin, client, reporter), [disabled])
    if daemon is not None:
        yield from _plan_plugin_removal(client, host, daemon, _find_network_name(client, settings), reporter)
    yield Step(partial(_clean_up_sockets, client, host), removals("socket", host.list_sockets))


def _find_network_name(client: Docker, settings: Settings) -> str:
    """Return the name of the plugin's default network, even if the stored configuration is damaged.

    A damaged file must not prevent a stop.
    """
    with suppress(WeaveError):
        return find_config(client, settings).network_name
    with suppress(WeaveError):
        return add_daemons(client, settings, HostConfig()).network_name
    return HostConfig().network_name


def plan_leftover_removal(
    client: Docker, settings: Settings, reporter: Reporter, components: Collection[Component]
) -> Iterator[Step]:
    """Remove what an interrupted change has left of these daemons."""
    if "router" in components:  # otherwise the job still has to repair the other daemons
        yield Step(partial(recovery_job.remove, client), recovery_job.list_removals(client))
    for component in components:
        staged = lookup.find_our_container(client, container_name(component, settings) + STAGED_SUFFIX)
        if staged is not None and staged.is_ours:
            yield plan_removal(client, staged, reporter)


def remove_plugin(client: Docker, host: Host, name: str, network_name: str) -> None:
    """Remove the plugin's container and its network without messages, to undo a launch."""
    if daemon := lookup.find_our_container(client, name):
        execute_plan(_plan_plugin_removal(client, host, daemon, network_name, _SilentReporter()))
    _clean_up_sockets(client, host)


def _plan_plugin_removal(
    client: Docker, host: Host, daemon: OurContainer, network_name: str, reporter: Reporter
) -> Iterator[Step]:
    network = _find_default_network(client, network_name)
    if network is not None and network.describe_members():
        reporter.notice(_explain_kept_network(network), NoticeCode.NETWORK_KEPT)
        yield plan_removal(client, daemon, reporter)
        return
    actions = [] if network is None else [removal("network", network.name)]
    remove = partial(_remove_default_network, client, host, network_name, reporter)
    if daemon.is_running:
        yield Step(remove, actions)
        actions = []
    yield plan_removal(client, daemon, reporter)
    # A plugin that died left its network; one that was just starting may have created it only now.
    yield Step(partial(remove, needs_fallback=True), actions)


def _find_default_network(client: Docker, name: str) -> WeaveNetwork | None:
    return networks.find_our_network(client, name) if name else None


def _remove_default_network(
    client: Docker, host: Host, name: str, reporter: Reporter, *, needs_fallback: bool = False
) -> None:
    network = _find_default_network(client, name)
    if network is None or network.describe_members():
        return
    reporter.progress(f"removing network {network.name}")
    with host.serve_fallback() if needs_fallback else nullcontext():
        try:
            networks.remove_network(client, network.id, name=network.name)
        except DockerError as error:
            reporter.notice(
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


def _clean_up_sockets(client: Docker, host: Host) -> None:
    """Remove sockets without a listener, and the fail-fast spec if no network of ours is left."""
    host.remove_dead_sockets()
    if not networks.list_our_networks(client):
        host.remove_failfast_spec()


class _SilentReporter:
    """A Reporter that discards everything."""

    def progress(self, text: str) -> None: ...

    def notice(self, text: str, code: NoticeCode = NoticeCode.NOTE) -> None: ...


def warn_about_proxied(client: Docker, reporter: Reporter) -> None:
    """Warn about containers that need the proxy when they start again."""
    names = lookup.list_proxied(client)
    if names:
        reporter.notice(
            f"These containers need the proxy to start: {', '.join(names)}.\n"
            f"Without it, they start {WAIT_TIMEOUT_S // 60} minutes late and without the network."
            " Start it again, or recreate them without the proxy.",
            NoticeCode.PROXY_NEEDED,
        )


def _find_to_stop(client: Docker, name: str, label: str, reporter: Reporter) -> OurContainer | None:
    """Find a daemon that is to be stopped, and tell the user if it is not running."""
    daemon = find_component(client, name)
    if daemon is None or not daemon.is_running:
        reporter.notice(f"{label} is not running.", NoticeCode.NOT_RUNNING)
    return daemon


def plan_removal(client: Docker, daemon: OurContainer, reporter: Reporter) -> Step:
    """Return the step that removes a daemon's container, or stops its service."""

    def run() -> None:
        reporter.progress(f"stopping {daemon.name}")
        if daemon.is_service:
            services.stop(daemon.id)
        else:
            own_containers.end_container(client, daemon.id)

    act, kind = ("stop", "service") if daemon.is_service else ("remove", "container")
    return Step(run, [PlannedAction(act=act, kind=kind, name=daemon.name)])


def record_stop(client: Docker, settings: Settings, reporter: Reporter, only: Component | None) -> None:
    """Migrate the configuration while the daemons exist, and note a daemon that is stopped on its own."""
    try:
        config = load_config(client, settings)
        if only is not None and only in config.daemons:
            write_config(replace(config, stopped=config.stopped | {only}))
    except WeaveError as error:
        reporter.notice(f"WARNING: the options for the next launch are not stored: {error.message}")


def prepare_next_launch(client: Docker, host: Host, settings: Settings, reporter: Reporter) -> None:
    """Build the image and save names before the router stops. A failure does not prevent the stop.

    Otherwise the launch would build the image while the sleeve overlay and weaveDNS are down.
    """
    router = find_component(client, settings.router_container)
    if router is None or not router.is_running:
        return
    try:
        if not router.is_service or find_component(client, PROXY_CONTAINER) is not None:
            host.ensure_image(client, reporter)
    except WeaveError as error:
        reporter.notice(f"WARNING: the image for the next launch was not built: {error.message}")
    save_names(client, settings, reporter)
