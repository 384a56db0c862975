"""`weave reset`: leaves the mesh and removes everything that weave created."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from dataclasses import replace
from functools import partial
from typing import Final

from weave_cli.base.error_codes import Code, NoticeCode
from weave_cli.base.errors import DockerError, RouterError, UsageError
from weave_cli.base.host_port import host_of
from weave_cli.base.names import COMPONENT_LABEL, PLUGIN_CONTAINER, PROXY_CONTAINER, WAIT_VOLUME
from weave_cli.base.plan import PlannedAction, Step, removal, removals
from weave_cli.base.reporter import Reporter
from weave_cli.base.secret_files import MEMBERS_FILE, NETWORK_FILE
from weave_cli.base.settings import Settings
from weave_cli.deploy import own_containers, services
from weave_cli.deploy.config_migration import load_config
from weave_cli.deploy.host_config import config_path, list_config_files, remove_config, write_config
from weave_cli.deploy.host_state import STAGED_SUFFIX
from weave_cli.deploy.image.builder import list_outdated_images, remove_outdated_images
from weave_cli.deploy.launch_options import COMPONENTS
from weave_cli.deploy.observation import find_component
from weave_cli.deploy.resumer import list_resumers, remove_resumers
from weave_cli.deploy.state_files import clear_state, find_state_directory, save_state, using_state
from weave_cli.deploy.status import read_report
from weave_cli.engine import lookup, networks
from weave_cli.engine.client import Docker
from weave_cli.engine.docker_retry import DockerRetry
from weave_cli.engine.facts import OurContainer, RunningContainer, read_row_name
from weave_cli.host.devices.guest import read_guest
from weave_cli.host.system.discovery_directory import list_discovery_directory, remove_discovery_directory
from weave_cli.lifecycle.local_host import Host
from weave_cli.lifecycle.operations.gateway_bridge import list_gateway_removal, restore_gateway_bridge
from weave_cli.lifecycle.operations.swarm_plugin import (
    list_disconnections,
    list_managed_plugin_removal,
    remove_managed_plugin,
)
from weave_cli.lifecycle.stop import plan_leftover_removal, plan_removal, warn_about_proxied
from weave_cli.router_api.discovery_settings import migrate_settings
from weave_cli.router_api.report.connections import find_peer
from weave_cli.router_api.report.report_states import list_owners
from weave_cli.router_api.sync import RouterClient

#: Time for the router's last gossip to reach other hosts.
_GOSSIP_GRACE_S: Final = 0.5


def plan_reset(
    client: Docker,
    host: Host,
    settings: Settings,
    reporter: Reporter,
    *,
    force: bool,
    keep_config: bool = False,
    plan_dns_reset: Callable[[Reporter], Iterable[Step]] = lambda _: (),
) -> list[Step]:
    """Return the steps of a reset.

    force: disconnect attached containers, and do not hand addresses over. If Docker restarts meanwhile,
    failed steps are repeated.
    """
    retry = DockerRetry(client, reporter)
    steps = retry.run(
        lambda: list(
            _plan_reset(
                client, host, settings, reporter, retry, plan_dns_reset, force=force, keep_config=keep_config
            )
        )
    )
    return [Step(partial(retry.run, step.run), step.actions) for step in steps]


def _plan_reset(
    client: Docker,
    host: Host,
    settings: Settings,
    reporter: Reporter,
    retry: DockerRetry,
    plan_dns_reset: Callable[[Reporter], Iterable[Step]],
    *,
    force: bool,
    keep_config: bool,
) -> Iterator[Step]:
    router = find_component(client, settings.router_container)
    if router is None:
        _check_router_name(client, settings)
    plugin = find_component(client, PLUGIN_CONTAINER) if settings.wants_plugin else None
    proxy = find_component(client, PROXY_CONTAINER)
    gossip_ends_at = 0.0

    def leave() -> None:
        nonlocal gossip_ends_at
        reporter.progress("handing addresses over")
        try:
            RouterClient(settings.http_address).leave()
            gossip_ends_at = time.monotonic() + _GOSSIP_GRACE_S
        except RouterError as error:
            warning = f"WARNING: addresses were not handed over to other hosts: {error.message}"
            reporter.notice(warning, NoticeCode.NOT_HANDED_OVER)

    if not force and settings.wants_plugin:
        _check_unused(client, keep_config=keep_config)
    if keep_config:
        yield Step(partial(_store_peers, client, settings))
    elif not force:
        if router is not None:
            _check_running(router)
            yield Step(leave, _list_handover(settings, reporter))
        elif own_containers.has_volume(client, settings.state_volume) or services.list_files():
            reporter.notice(
                "The router is not running, so this host's addresses were not handed over to other hosts.",
                NoticeCode.NOT_HANDED_OVER,
            )
    _warn_about_disconnected(client, reporter)

    def attempt(remove: Callable[[Docker, Reporter], None]) -> None:
        """Run a removal, and only warn if it fails."""
        try:
            retry.run(partial(remove, client, reporter))
        except DockerError as error:
            reporter.notice(f"WARNING: {error.message}", NoticeCode.NETWORK_KEPT)

    yield from plan_leftover_removal(client, settings, reporter, COMPONENTS)
    if plugin is not None:
        yield plan_removal(client, plugin, reporter)
    if settings.wants_plugin:
        yield Step(partial(attempt, partial(_remove_networks, host)), _list_network_removals(client))
        if not keep_config:
            yield Step(partial(attempt, remove_managed_plugin), list_managed_plugin_removal(client))
        yield Step(partial(attempt, restore_gateway_bridge), list_gateway_removal(client))
        yield Step(host.remove_dead_sockets, removals("socket", host.list_sockets))
    yield Step(lambda: host.sleep(max(0.0, gossip_ends_at - time.monotonic())))
    for container in (router, proxy):
        if container is not None:
            yield plan_removal(client, container, reporter)
    yield Step(partial(remove_resumers, client), removals("container", partial(list_resumers, client)))
    yield Step(partial(warn_about_proxied, client, reporter))
    now = time.time()
    helpers = removals("container", partial(own_containers.list_stale_helpers, client, now))
    yield Step(partial(own_containers.remove_stale_helpers, client, now), helpers)
    yield Step(partial(reporter.progress, "removing volumes, interfaces and firewall rules"))
    state = settings.state_volume
    volumes = removals("volume", lambda: [state] if own_containers.has_volume(client, state) else [])
    if keep_config:
        yield Step(
            partial(_clear_addresses, client, settings, reporter), [removal("state", "of router and plugin")]
        )
    else:
        yield Step(partial(own_containers.remove_volume, client, state), volumes)
        yield Step(remove_config, removals("file", list_config_files))
        yield Step(remove_discovery_directory, removals("directory", list_discovery_directory))
        yield Step(
            partial(remove_outdated_images, client), removals("image", partial(list_outdated_images, client))
        )
    yield Step(partial(own_containers.remove_unused_volume, client, WAIT_VOLUME), _list_wait_volume(client))
    yield Step(host.remove_failfast_spec, removals("file", host.list_failfast_specs))
    yield Step(partial(host.remove_network_setup, reporter), host.list_network_setup())
    if keep_config:
        return
    yield from plan_dns_reset(reporter)
    yield Step(host.uninstall_services, removals("file", services.list_files))  # last, because it may fail


def _store_peers(client: Docker, settings: Settings) -> None:
    """Store the router's targets, or else its neighbours, so that it does not start a mesh of its own."""
    config = load_config(client, settings)
    with suppress(RouterError):
        router = RouterClient(config.router_settings(settings).http_address).read_report()["Router"]
        neighbours = [host_of(entry["Address"]) for entry in router["Connections"] if find_peer(entry)]
        write_config(replace(config, peers=tuple(router["Targets"] or neighbours)))


def _clear_addresses(client: Docker, settings: Settings, reporter: Reporter) -> None:
    with using_state(client, settings, reporter):
        if (directory := find_state_directory(client, settings)) is not None:
            migrate_settings(directory / "weave.db", config_path("discovery"))
            clear_state(directory, keep=(MEMBERS_FILE, NETWORK_FILE))
    save_state(client, settings, reporter)


def _list_wait_volume(client: Docker) -> Iterator[PlannedAction]:
    """Plan the removal of the proxy's volume, unless containers created through the proxy still use it."""
    users = lookup.list_container_rows(client, all=True, filters={"volume": WAIT_VOLUME})
    if own_containers.has_volume(client, WAIT_VOLUME) and all(
        f"/{PROXY_CONTAINER}" in row["Names"] for row in users
    ):
        yield removal("volume", WAIT_VOLUME)


def _check_unused(client: Docker, *, keep_config: bool) -> None:
    """Raise DockerError with the containers that a reset would disconnect."""
    ours = (*networks.list_our_networks(client), *networks.list_swarm_networks(client))
    members = [(network.name, network.describe_members()) for network in ours]
    lines = [f"  network {name}: {description}" for name, description in members if description]
    if lines:
        rest = (
            "--keep-config" if keep_config else "(it does not hand this host's addresses over to other hosts)"
        )
        raise DockerError(
            "\n".join(["attached containers would permanently lose their network:", *lines]),
            hint=f"Remove them first, or disconnect them: weave reset --force {rest}",
            code=Code.CONTAINERS_ATTACHED,
        )


def _check_router_name(client: Docker, settings: Settings) -> None:
    """Refuse to remove the bridge and the configuration from under a router that has another name."""
    for row in lookup.list_container_rows(client, filters={"label": f"{COMPONENT_LABEL}=router"}):
        if (name := read_row_name(row).removesuffix(STAGED_SUFFIX)) != settings.router_container:
            raise UsageError(
                f"the router's container is named {name}, not {settings.router_container}",
                hint=f"Repeat the command with WEAVE_CONTAINER_NAME={name}.",
                code=Code.BAD_SETTING,
            )


def _check_running(router: OurContainer) -> None:
    if not router.is_running:
        raise RouterError(
            "cannot leave the cluster: the router is not running",
            hint="Run 'weave relaunch' and try again. Or skip the handover of addresses: weave reset --force",
            code=Code.ROUTER_STOPPED,
        )


def _list_handover(settings: Settings, reporter: Reporter) -> Iterator[PlannedAction]:
    try:
        report = read_report(settings)
    except RouterError as error:
        reporter.notice(
            f"WARNING: addresses would not be handed over to other hosts: {error.message}",
            NoticeCode.NOT_HANDED_OVER,
        )
        return
    if "IPAM" in report and "Refusal" in report["IPAM"]:
        return  # other peers already own its addresses
    own = report["Router"]["Name"]
    owners = list_owners(report["IPAM"], own) if "IPAM" in report else []
    size = sum(owner.size for owner in owners if owner.name == own)
    if size and any(entry["Name"] != own for entry in report["Router"]["Peers"]):
        yield PlannedAction(act="hand over", kind=f"{size} addresses", name="to another host")


def _warn_about_disconnected(client: Docker, reporter: Reporter) -> None:
    """Warn about containers that lose their connection to the bridge."""
    names = sorted(
        container.name for container in lookup.list_running(client) if _is_attached_manually(container)
    )
    if names:
        reporter.notice(f"Disconnected until 'weave attach': {', '.join(names)}.", NoticeCode.CUT_OFF)


def _is_attached_manually(container: RunningContainer) -> bool:
    if not container.has_own_network:
        return False
    try:
        return bool(read_guest(container.pid))
    except ProcessLookupError:
        return False


def _remove_networks(host: Host, client: Docker, reporter: Reporter) -> None:
    """Disconnect all containers and remove our networks, while a fallback server responds to Docker."""
    ours = networks.list_our_networks(client)
    if not ours:
        return
    with host.serve_fallback():
        for network in ours:
            if network.describe_members():
                reporter.notice(
                    f"Disconnected from network {network.name}: {network.describe_members()}.",
                    NoticeCode.CUT_OFF,
                )
            reporter.progress(f"removing network {network.name}")
            for attached in network.attached:
                networks.disconnect(client, network, attached)
            networks.remove_network(client, network.id, name=network.name)


def _list_network_removals(client: Docker) -> Iterator[PlannedAction]:
    for network in networks.list_our_networks(client):
        yield from list_disconnections(network)
        for name in network.stopped:
            yield PlannedAction(
                act="cut off", kind="stopped container", name=name, of=f"from network {network.name}"
            )
        yield removal("network", network.name)
