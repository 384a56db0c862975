"""Installs, enables, disables and removes Docker's managed plugin for swarms.

Docker waits 15 s for each call to a missing plugin. So the plugin stays enabled while containers use its
networks; only `weave reset` disconnects them first. The networks belong to the swarm and are never removed
here.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import nullcontext

from weave_cli.base.constants import SWARM_DRIVER, SWARM_SOCKET, image_name
from weave_cli.base.error_codes import Code, NoticeCode
from weave_cli.base.errors import DockerError
from weave_cli.base.host_files import real_host_path
from weave_cli.base.interrupts import uninterruptible
from weave_cli.base.plan import PlannedAction, removal
from weave_cli.deploy import own_containers
from weave_cli.deploy.config.launch_options import make_daemon
from weave_cli.deploy.config.values import expand_values
from weave_cli.deploy.image.recipe import content_id
from weave_cli.deploy.managed_plugin import (
    create_managed,
    disable_managed,
    enable_managed,
    find_ours,
    remove_managed,
)
from weave_cli.deploy.plugin_fallback import serve_fallback_at
from weave_cli.deploy.plugin_sockets import DIRECTORY
from weave_cli.engine import lookup, networks
from weave_cli.engine.connection.client import Docker
from weave_cli.engine.managed_spec import ManagedPlugin, make_config
from weave_cli.engine.networks import WeaveNetwork
from weave_cli.lifecycle.session import LaunchSession, Session


def install_managed_plugin(session: LaunchSession) -> None:
    """Create or update the plugin from the current image, and enable it."""
    client = session.client
    reporter = session.reporter
    options, settings = expand_values(session.config.values("swarm-plugin"), session.settings)
    existing = find_ours(client)
    config = make_config(
        make_daemon("plugin", options, settings).arguments,
        settings.http_address,
        volume=own_containers.ensure_volume(client, settings.state_volume),
        socket=real_host_path(settings.docker_socket),
        variables=lookup.read_image_environment(client, image_name()),
        content=content_id(),
    )
    if existing is not None and existing.matches_config(config):
        enable_managed_plugin(session)
        return
    with uninterruptible():
        if existing is not None:
            reporter.progress(f"replacing plugin {SWARM_DRIVER} of weave {existing.version}")
            # Containers stay connected, but Docker's calls to the driver fail until the new one runs.
            disable_managed(client)
            remove_managed(client)
        reporter.progress(f"installing plugin {SWARM_DRIVER}")
        try:
            create_managed(client, config, image=image_name())
            enable_managed(client)
        except DockerError as error:
            remove_managed(client)
            raise DockerError(
                error.message,
                hint=error.hint or "Fix that, then repeat 'weave launch-plugin --managed'.",
                code=Code.START_FAILED,
            ) from error


def get_managed_id(client: Docker) -> str:
    created = lookup.find_managed(client)
    if created is None:
        raise DockerError(f"plugin {SWARM_DRIVER} was removed during the launch", hint="Try again.")
    return created.id


def enable_managed_plugin(session: Session) -> None:
    """Enable the plugin if `weave stop` disabled it."""
    plugin = find_ours(session.client)
    if plugin is None or plugin.is_enabled:
        return
    session.reporter.progress(f"enabling plugin {SWARM_DRIVER}")
    enable_managed(session.client)


def disable_managed_plugin(session: Session) -> None:
    session.reporter.progress(f"disabling plugin {SWARM_DRIVER}")
    disable_managed(session.client)


def find_stoppable(client: Docker) -> tuple[ManagedPlugin | None, Sequence[WeaveNetwork]]:
    """Return our enabled plugin, and those of its networks that containers on this host use."""
    plugin = find_ours(client)
    if plugin is None or not plugin.is_enabled:
        return None, ()
    return plugin, [network for network in networks.list_swarm_networks(client) if network.attached]


def remove_managed_plugin(session: Session) -> None:
    """Disconnect this host's containers and remove the plugin; the networks stay."""
    plugin = find_ours(session.client)
    if plugin is None:
        return
    directory = DIRECTORY / plugin.id
    needs_fallback = not plugin.is_enabled and directory.is_dir()
    with serve_fallback_at(directory / SWARM_SOCKET) if needs_fallback else nullcontext():
        remaining = networks.list_swarm_networks(session.client)
        for network in remaining:
            if not network.attached:
                continue
            session.reporter.notice(
                f"Disconnected from network {network.name}: {_format_attached(network)}.", NoticeCode.CUT_OFF
            )
            for attached in network.attached:
                try:
                    networks.disconnect(session.client, network, attached)
                except DockerError as error:
                    session.reporter.notice(f"WARNING: {error.message}", NoticeCode.NETWORK_KEPT)
    session.reporter.progress(f"removing plugin {SWARM_DRIVER}")
    disable_managed(session.client)
    remove_managed(session.client)
    if remaining:
        names = " ".join(network.name for network in remaining)
        session.reporter.notice(
            f"Networks of the swarm stay: {names}. If this host is a manager, Docker waits 15 s per network"
            f" for their plugin at startup. Removing them affects the whole swarm."
            f" If no host needs them, run 'docker network rm {names}'.",
            NoticeCode.NETWORK_KEPT,
        )


def list_managed_plugin_removal(client: Docker) -> Iterator[PlannedAction]:
    plugin = find_ours(client)
    if plugin is None:
        return
    for network in networks.list_swarm_networks(client):
        yield from list_disconnections(network)
    yield removal("plugin", plugin.name)


def list_disconnections(network: WeaveNetwork) -> Iterator[PlannedAction]:
    for attached in network.attached:
        yield PlannedAction(
            act="cut off", kind="container", name=attached.name, of=f"from network {network.name}"
        )


def explain_kept_plugin(in_use: Sequence[WeaveNetwork]) -> str:
    users = "; ".join(f"{network.name}: {_format_attached(network)}" for network in in_use)
    return (
        f"WARNING: plugin {SWARM_DRIVER} stays enabled, because containers are attached ({users}).\n"
        "Docker would wait at least 15 s for each of them that stops. To disable it anyway,"
        f" run 'docker plugin disable -f {SWARM_DRIVER}'."
    )


def _format_attached(network: WeaveNetwork) -> str:
    return ", ".join(attached.name for attached in network.attached)
