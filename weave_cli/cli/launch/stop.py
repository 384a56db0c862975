"""`weave stop`, in an order in which Docker never waits for a missing plugin.

Docker can remove a network only while its driver answers, and each call to a missing driver takes 15 s. So
networks go first, and where the plugin does not run, a fallback server answers for it.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import nullcontext
from functools import partial

from weave_cli.base.error_codes import NoticeCode
from weave_cli.base.errors import DockerError, WeaveError
from weave_cli.base.names import PLUGIN_CONTAINER, PROXY_CONTAINER, TAP_DEVICE, WAIT_LIMIT_S, image_name
from weave_cli.base.plan import PlannedAction, Step, carry_out, removal, removals
from weave_cli.base.reporter import Reporter
from weave_cli.base.settings import Settings
from weave_cli.cli.launch.swarm_plugin import disable_managed_plugin, explain_kept_plugin, find_stoppable
from weave_cli.deploy import own_containers, services
from weave_cli.deploy.builds import is_outdated
from weave_cli.deploy.image.builder import find_image
from weave_cli.deploy.plugin_fallback import remove_failfast_spec
from weave_cli.deploy.plugin_sockets import answer_for_plugin, list_sockets, remove_dead_sockets
from weave_cli.deploy.resumer import Copy, copy_container, create_resumer, find_copied_image, stop_resumers
from weave_cli.deploy.specs import find_mesh_network_name
from weave_cli.engine import lookup, networks
from weave_cli.engine.client import Docker
from weave_cli.engine.facts import OurContainer
from weave_cli.engine.networks import WeaveNetwork
from weave_cli.host.network import list_our_devices


def plan_resumable_stop(client: Docker, settings: Settings, reporter: Reporter) -> Iterator[Step]:
    """Stop everything, and leave the resumer if the router ran."""
    router = lookup.find_our_container(client, settings.router_container)
    names = [
        settings.router_container,
        PROXY_CONTAINER,
        *([PLUGIN_CONTAINER] if settings.wants_plugin else []),
    ]
    copies = [copy for name in names if (copy := copy_container(client, name)) is not None]
    yield Step(partial(stop_resumers, client))
    yield from plan_stop(client, settings, reporter)
    if router is not None and copies and copies[0]["name"] == router.name:
        yield Step(partial(_leave_resumer, client, settings, router, copies, reporter))


def _leave_resumer(
    client: Docker, settings: Settings, router: OurContainer, copies: list[Copy], reporter: Reporter
) -> None:
    resume = f"'docker start {router.name}'"
    try:
        if not is_outdated(router):
            create_resumer(client, settings, copies, find_copied_image(client, copies[0]))
            return
        if find_image(client) in ("current", "aged"):
            create_resumer(client, settings, copies, image_name())
            reporter.notice(
                f"Stopped another build of weave ({router.version}). 'weave launch' starts this one;"
                f" {resume} would start the stopped one again.",
                NoticeCode.OUTDATED,
            )
            return
        reason = f"there is no current image {image_name()}"
    except WeaveError as error:
        reason = error.message
    reporter.notice(f"WARNING: {resume} will not work: {reason}. Use 'weave launch --resume' instead.")


def plan_stop(client: Docker, settings: Settings, reporter: Reporter) -> Iterator[Step]:
    """Stop plugin, router and proxy. Containers stay connected."""
    if settings.wants_plugin:
        yield from plan_stop_plugin(client, settings, reporter)
    yield from plan_stop_router(client, settings, reporter)
    # Only `weave stop-proxy` reports that no proxy runs.
    if find_component(client, PROXY_CONTAINER) is not None:
        yield from plan_stop_proxy(client, settings, reporter)


def plan_stop_router(client: Docker, settings: Settings, reporter: Reporter) -> Iterator[Step]:
    """Remove the router's container; its state stays in the volume."""
    found = _find_to_stop(client, settings.router_container, "Weave", reporter)
    if found is not None:
        yield plan_end(client, found, reporter)
        if found.is_running:
            # The kernel removes this device with the router.
            taps = removals("device", lambda: (name for name in list_our_devices() if name == TAP_DEVICE))
            yield Step(lambda: None, taps)


def plan_stop_proxy(client: Docker, _: Settings, reporter: Reporter) -> Iterator[Step]:
    """Remove the proxy.

    The volume with the entrypoint stays, because containers created through the proxy need it to start.
    """
    found = _find_to_stop(client, PROXY_CONTAINER, "Proxy", reporter)
    if found is not None:
        yield plan_end(client, found, reporter)
        yield Step(partial(warn_about_proxied, client, reporter))


def plan_stop_plugin(client: Docker, _: Settings, reporter: Reporter) -> Iterator[Step]:
    """Remove the plugin, and its default network if that is unused."""
    found = find_component(client, PLUGIN_CONTAINER)
    managed, in_use = find_stoppable(client)
    if managed is None and (found is None or not found.is_running):
        reporter.notice("Plugin is not running.", NoticeCode.NOT_RUNNING)
    if in_use:
        reporter.notice(explain_kept_plugin(in_use), NoticeCode.NETWORK_STAYS)
    elif managed is not None:
        disabled = PlannedAction(act="disable", kind="plugin", name=managed.name)
        yield Step(partial(disable_managed_plugin, client, reporter), [disabled])
    if found is not None:
        yield from _plan_plugin_end(client, found, reporter)
    yield Step(partial(_clean_up_sockets, client), removals("socket", list_sockets))


def end_plugin(client: Docker, found: OurContainer) -> None:
    """Remove the plugin and its network without messages, to undo a launch."""
    carry_out(_plan_plugin_end(client, found, _Silent()))
    _clean_up_sockets(client)


def _plan_plugin_end(client: Docker, found: OurContainer, reporter: Reporter) -> Iterator[Step]:
    network = _find_default_network(client, found)
    if network is not None and network.describe_members():
        reporter.notice(_explain_kept_network(network), NoticeCode.NETWORK_STAYS)
        yield plan_end(client, found, reporter)
        return
    listed = [] if network is None else [removal("network", network.name)]
    remove = partial(_remove_default_network, client, found, reporter)
    if found.is_running:
        yield Step(remove, listed)
        listed = []
    yield plan_end(client, found, reporter)
    # A plugin that died left its network; one that was just starting may have created it only now.
    yield Step(partial(remove, needs_fallback=True), listed)


def _find_default_network(client: Docker, plugin: OurContainer) -> WeaveNetwork | None:
    name = find_mesh_network_name(plugin.command)
    return networks.find_our_network(client, name) if name else None


def _remove_default_network(
    client: Docker, plugin: OurContainer, reporter: Reporter, *, needs_fallback: bool = False
) -> None:
    network = _find_default_network(client, plugin)
    if network is None or network.describe_members():
        return
    reporter.progress(f"removing network {network.name}")
    with answer_for_plugin() if needs_fallback else nullcontext():
        try:
            networks.remove_network(client, network.id, name=network.name)
        except DockerError as error:
            reporter.notice(
                f"WARNING: {error.message}\nDocker may be slow with it until weave is launched again.",
                NoticeCode.NETWORK_STAYS,
            )


def _explain_kept_network(network: WeaveNetwork) -> str:
    """The warning for a network that running or stopped containers use."""
    if not network.attached:
        stopped = ", ".join(network.stopped)
        return f"Network {network.name} stays: stopped containers would not start without it: {stopped}."
    return (
        f"WARNING: network {network.name} stays, because containers are attached:"
        f" {network.describe_members()}.\nDocker may be slow with them until weave is launched again."
    )


def _clean_up_sockets(client: Docker) -> None:
    """Remove sockets without listener, and the failing spec if no network of ours is left."""
    remove_dead_sockets()
    if not networks.list_our_networks(client):
        remove_failfast_spec()


class _Silent:
    """A Reporter that discards everything."""

    def progress(self, text: str) -> None: ...

    def notice(self, text: str, code: NoticeCode = NoticeCode.NOTE) -> None: ...


def warn_about_proxied(client: Docker, reporter: Reporter) -> None:
    """Name containers that need the proxy when they start again."""
    names = lookup.list_proxied(client)
    if names:
        reporter.notice(
            f"These containers need the proxy to start: {', '.join(names)}.\n"
            f"Without it, they start {WAIT_LIMIT_S // 60} minutes late and without the network."
            " Run 'weave launch-proxy', or create them again without the proxy.",
            NoticeCode.PROXY_NEEDED,
        )


def find_component(client: Docker, name: str) -> OurContainer | None:
    """The container of that name, or the service that replaces it; raises NameTaken if it is not ours."""
    service = services.find_service(name)
    if service is not None:
        return service
    found = lookup.find_our_container(client, name)
    if found is not None and not found.is_ours:
        raise own_containers.NameTaken(
            f"container {name} was not created by weave (image {found.image})",
            hint=f"Remove it with the program that created it, or with 'docker rm -f {name}'.",
        )
    return found


def _find_to_stop(client: Docker, name: str, label: str, reporter: Reporter) -> OurContainer | None:
    """The same, with a notice if it does not run."""
    found = find_component(client, name)
    if found is None or not found.is_running:
        reporter.notice(f"{label} is not running.", NoticeCode.NOT_RUNNING)
    return found


def plan_end(client: Docker, found: OurContainer, reporter: Reporter) -> Step:
    def end() -> None:
        reporter.progress(f"stopping {found.name}")
        if found.is_service:
            services.stop(found.id)
        else:
            own_containers.end_container(client, found.id)

    act, kind = ("stop", "service") if found.is_service else ("remove", "container")
    return Step(end, [PlannedAction(act=act, kind=kind, name=found.name)])
