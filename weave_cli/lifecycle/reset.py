"""`weave reset`: leaves the mesh and removes what weave has created, except its image."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import replace
from functools import partial

from weave_cli.base.constants import COMPONENT_LABEL, PLUGIN_CONTAINER, PROXY_CONTAINER, WAIT_VOLUME
from weave_cli.base.error_codes import Code, NoticeCode
from weave_cli.base.errors import DockerError, RouterError, UsageError, WeaveError
from weave_cli.base.host_port import host_of
from weave_cli.base.plan import PlannedAction, removal, removals
from weave_cli.base.reporter import Reporter
from weave_cli.base.secret_files import MEMBERS_FILE, NETWORK_FILE
from weave_cli.base.settings import Settings
from weave_cli.deploy import own_containers, volumes
from weave_cli.deploy.config.host_config import config_path, list_config_files, remove_config, write_config
from weave_cli.deploy.config.lost_options import find_config, load_config
from weave_cli.deploy.config.stored_limit import list_only_networks, read_only_networks
from weave_cli.deploy.helper import recovery_job
from weave_cli.deploy.helper.resume_container import list_resumers
from weave_cli.deploy.host_state import STAGED_SUFFIX, HostState
from weave_cli.deploy.image.builder import list_outdated_images, remove_outdated_images
from weave_cli.deploy.state_files import (
    backup_path,
    clear_state,
    erase_volume,
    find_state_directory,
    find_used_volume,
    save_state,
    using_state,
)
from weave_cli.deploy.systemd import services
from weave_cli.diagnosis.connections import find_peer
from weave_cli.engine import lookup, networks
from weave_cli.engine.connection.client import Docker
from weave_cli.engine.connection.docker_retry import DockerRetry
from weave_cli.engine.container_values import OurContainer, RunningContainer, read_row_name
from weave_cli.engine.placement_guards import list_guards, remove_guards
from weave_cli.host.devices.guest import find_guest_ports, read_guest
from weave_cli.host.system.discovery_directory import list_discovery_directory, remove_discovery_directory
from weave_cli.lifecycle.handover import (
    ADVICE_FOR_COPIES,
    Handover,
    may_be_copy,
    may_have_peers,
    warn_about_stopped_router,
)
from weave_cli.lifecycle.operations import host, storage
from weave_cli.lifecycle.operations.gateway_bridge import list_gateway_removal, restore_gateway_bridge
from weave_cli.lifecycle.operations.swarm_plugin import (
    list_disconnections,
    list_managed_plugin_removal,
    remove_managed_plugin,
)
from weave_cli.lifecycle.session import Session
from weave_cli.lifecycle.steps import Step
from weave_cli.lifecycle.stop import plan_removal, warn_about_proxied
from weave_cli.lifecycle.user_owned_notices import report_left_alone
from weave_cli.net.join_advice import describe_removal
from weave_cli.net.only_networks import format_option
from weave_cli.router_api.discovery_settings import keep_settings
from weave_cli.router_api.sync import RouterClient
from weave_cli.store.stopped_router import read_discovery_settings, read_targets


def plan_reset(
    session: Session,
    state: HostState,
    retry: DockerRetry,
    *,
    force: bool,
    keep_config: bool = False,
    dns_steps: Iterable[Step] = (),
) -> Iterator[Step]:
    """Plan a reset.

    force: disconnect attached containers, and continue without a running router.
    dns_steps: undo `weave dns-default`.
    """
    client = session.client
    settings = session.settings
    routers = state.list_instances("router")
    is_running = any(router.process.is_running for router in routers)
    handover = Handover(session, force=force)
    leave = Step(handover.leave).showing(handover.list_actions(session))
    if not routers:
        _check_router_name(client, settings)
    if not force and (settings.wants_plugin or _is_plugin_running(client)):
        _check_unused(session, keep_config=keep_config, hands_over=is_running and not keep_config)
    if not settings.wants_plugin and not keep_config:
        _check_no_plugin(client)
    if keep_config:
        yield Step(store_peers)
    elif routers and not force:
        _check_running(session, routers[0].process)
        yield leave
    elif not is_running and (routers or _has_stored_state(session)):
        warn_about_stopped_router(session)
    _warn_about_disconnected(client, session.reporter)
    report_left_alone(session)

    yield Step(storage.close).showing(recovery_job.list_removals(client))
    yield from (plan_removal(instance.process) for instance in state.list_instances("plugin"))
    if settings.wants_plugin:
        yield Step(try_removal, _remove_networks, retry).showing(_list_network_removals(client))
        if not keep_config:
            yield Step(try_removal, remove_managed_plugin, retry).showing(list_managed_plugin_removal(client))
        yield Step(try_removal, restore_gateway_bridge, retry).showing(list_gateway_removal(client))
        yield Step(remove_sockets).showing(removals("socket", session.host.list_sockets))
    if not keep_config:
        yield Step(try_removal, _remove_guards, retry).showing(_list_guard_removals(client))
    if force and is_running and not keep_config:
        yield leave  # only now, because other hosts may at once allocate the addresses that containers had
    yield Step(handover.wait_for_gossip)
    yield from (plan_removal(instance.process) for instance in (*routers, *state.list_instances("proxy")))
    yield Step(host.remove_resumers).showing(removals("container", partial(list_resumers, client)))
    yield Step(warn_about_proxied)
    helpers = partial(own_containers.list_stale_helpers, client, time.time())
    yield Step(remove_helpers).showing(removals("container", helpers))
    if keep_config:
        yield Step(clear_addresses).showing([removal("state", "of router and plugin")])
    else:
        if listed := _find_limit(session):
            yield Step(warn_about_limit, listed).showing([removal("option", format_option(listed))])
        yield Step(remove_data).showing(_list_data(session))
    yield Step(storage.remove_wait_volume).showing(_list_wait_volume(client))
    yield Step(remove_failfast_spec).showing(removals("file", session.host.list_failfast_specs))
    yield Step(host.remove_bridge).showing(session.host.list_network_setup(client))
    if not keep_config:
        yield from dns_steps
        yield Step(host.remove_units).showing(removals("file", services.list_files))  # last: it may fail


def _has_stored_state(session: Session) -> bool:
    return bool(find_used_volume(session.client, session.settings) or services.list_files())


def _find_limit(session: Session) -> tuple[str, ...]:
    """Return the list of `--only-networks`, also if only the daemons or a member's copy still have it."""
    try:
        config = find_config(session.client, session.settings)
    except WeaveError:  # a damaged file must not prevent a reset
        return tuple(read_only_networks())
    return tuple(list_only_networks(config))


def warn_about_limit(session: Session, listed: Sequence[str]) -> None:
    session.reporter.notice(describe_removal(listed), NoticeCode.OPTION_DROPPED)


def try_removal(session: Session, remove: Callable[[Session], None], retry: DockerRetry) -> None:
    """Run a removal, and only warn if it fails."""
    try:
        retry.run(partial(remove, session))
    except DockerError as error:
        session.reporter.notice(f"WARNING: {error.message}", NoticeCode.NETWORK_KEPT)


def remove_sockets(session: Session) -> None:
    session.host.remove_dead_sockets()


def remove_failfast_spec(session: Session) -> None:
    session.host.remove_failfast_spec()


def remove_helpers(session: Session) -> None:
    own_containers.remove_stale_helpers(session.client, time.time())
    session.reporter.progress("removing volumes, interfaces and firewall rules")


def remove_data(session: Session) -> None:
    volume = session.settings.state_volume
    was_ours = volumes.is_ours(session.client, volume)
    erase_volume(session.client, session.settings)
    if was_ours and own_containers.has_volume(session.client, volume):
        session.reporter.notice(
            f"The volume {volume} stays without weave's data, because a container uses it."
        )
    elif list_config_files() and volumes.is_unreachable(session.client, volume):
        session.reporter.notice(
            f"WARNING: volume {volume} may still hold weave's data and secret, because Docker mounts it only"
            " for containers. Delete them before the next launch."
        )
    remove_config()
    remove_discovery_directory()
    remove_outdated_images(session.client)


def _list_data(session: Session) -> Iterator[PlannedAction]:
    if volumes.is_ours(session.client, session.settings.state_volume):
        yield removal("volume", session.settings.state_volume)
    elif find_used_volume(session.client, session.settings):
        yield removal("state", "of router and plugin", f"from volume {session.settings.state_volume}")
    yield from removals("file", list_config_files)
    yield from removals("directory", list_discovery_directory)
    yield from removals("image", partial(list_outdated_images, session.client))


def store_peers(session: Session) -> None:
    """Store the router's targets, or else its neighbours, so that it does not start a mesh of its own."""
    config = load_config(session.client, session.settings)
    try:
        router = RouterClient(config.router_settings(session.settings).http_address).read_report()["Router"]
        neighbours = [host_of(entry["Address"]) for entry in router["Connections"] if find_peer(entry)]
        peers = tuple(router["Targets"] or neighbours)
    except RouterError:
        peers = tuple(read_targets(find_state_directory(session.client, session.settings))) or config.peers
    write_config(replace(config, peers=peers))


def clear_addresses(session: Session) -> None:
    with using_state(session.client, session.settings, session.reporter):
        clear_state(backup_path(), keep=(MEMBERS_FILE,))
        directory = find_state_directory(session.client, session.settings)
        if directory is not None and _has_stored_state(session):
            keep_settings(config_path("discovery"), read_discovery_settings(directory))
            clear_state(directory, keep=(MEMBERS_FILE, NETWORK_FILE))
    save_state(session.client, session.settings, session.reporter)


def _list_wait_volume(client: Docker) -> Iterator[PlannedAction]:
    """Plan the removal of the proxy's volume, unless containers created through the proxy still use it."""
    users = lookup.list_container_rows(client, all=True, filters={"volume": WAIT_VOLUME})
    if volumes.is_ours(client, WAIT_VOLUME) and all(f"/{PROXY_CONTAINER}" in row["Names"] for row in users):
        yield removal("volume", WAIT_VOLUME)


def _check_unused(session: Session, *, keep_config: bool, hands_over: bool) -> None:
    """Raise DockerError with the containers that a reset would disconnect."""
    ours = [*networks.list_our_networks(session.client), *networks.list_swarm_networks(session.client)]
    if not session.settings.wants_plugin:  # the networks stay, so stopped containers lose nothing
        ours = [network for network in ours if network.attached]
    members = [(network.name, network.describe_members()) for network in ours]
    lines = [f"  network {name}: {description}" for name, description in members if description]
    if lines:
        command = "weave reset --force --keep-config" if keep_config else "weave reset --force"
        hint = f"Remove or disconnect them first. To have them disconnected for good, run '{command}'."
        if hands_over and may_be_copy(session) and may_have_peers(session):
            hint += f"\n{ADVICE_FOR_COPIES}"
        raise DockerError(
            "\n".join(["attached containers would permanently lose their network:", *lines]),
            hint=hint,
            code=Code.CONTAINERS_ATTACHED,
        )


def _is_plugin_running(client: Docker) -> bool:
    plugin = services.find_service(PLUGIN_CONTAINER) or lookup.find_our_container(client, PLUGIN_CONTAINER)
    return plugin is not None and plugin.is_running


def _check_no_plugin(client: Docker) -> None:
    """Refuse to keep the plugin's container, because Docker would then not remove the state volume."""
    plugin = lookup.find_our_container(client, PLUGIN_CONTAINER)
    if plugin is not None and plugin.is_ours:
        raise DockerError(
            "cannot reset: WEAVE_NO_PLUGIN keeps the plugin, which uses the data that a reset removes",
            hint="Unset WEAVE_NO_PLUGIN, or first run: weave stop-plugin",
            code=Code.BAD_SETTING,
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


def _check_running(session: Session, router: OurContainer) -> None:
    if not router.is_running:
        for_copies = " or on a copy of another host," if may_be_copy(session) else ""
        raise RouterError(
            "cannot leave the cluster: the router is not running",
            hint="Run 'weave relaunch' and try again, to hand this host's addresses over to other hosts.\n"
            "Without a handover, those addresses stay unused until 'weave rmpeer' takes them over."
            f" To accept that,{for_copies} run 'weave reset --force'.",
            code=Code.ROUTER_STOPPED,
        )


def _warn_about_disconnected(client: Docker, reporter: Reporter) -> None:
    """Warn about containers that lose their connection to the bridge."""
    inspected = lookup.inspect_rows(client, lookup.list_container_rows(client))
    names = [container.name for container in inspected.running if _is_attached_manually(container)]
    names += [read_row_name(row) for row in inspected.busy if find_guest_ports(row["Id"], ())]
    if names:
        reporter.notice(f"Disconnected until 'weave attach': {', '.join(sorted(names))}.", NoticeCode.CUT_OFF)


def _is_attached_manually(container: RunningContainer) -> bool:
    if not container.has_own_network:
        return False
    try:
        return bool(read_guest(container.pid))
    except ProcessLookupError:
        return False


def _remove_networks(session: Session) -> None:
    """Disconnect all containers and remove our networks, while a fallback server responds to Docker."""
    ours = networks.list_our_networks(session.client)
    if not ours:
        return
    with session.host.serve_fallback():
        for network in ours:
            if network.describe_members():
                session.reporter.notice(
                    f"Disconnected from network {network.name}: {network.describe_members()}.",
                    NoticeCode.CUT_OFF,
                )
            session.reporter.progress(f"removing network {network.name}")
            for attached in network.attached:
                networks.disconnect(session.client, network, attached)
            networks.remove_network(session.client, network.id, name=network.name)


def _remove_guards(session: Session) -> None:
    remove_guards(session.client)


def _list_guard_removals(client: Docker) -> Iterator[PlannedAction]:
    for row in list_guards(client):
        yield removal("network", row["Name"])


def _list_network_removals(client: Docker) -> Iterator[PlannedAction]:
    for network in networks.list_our_networks(client):
        yield from list_disconnections(network)
        for name in network.stopped:
            yield PlannedAction(
                act="cut off", kind="stopped container", name=name, of=f"from network {network.name}"
            )
        yield removal("network", network.name)
