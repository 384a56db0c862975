"""Recreates or removes the plugin's default network when its options change. The plugin must be running."""

from __future__ import annotations

from typing import Final

from weave_cli.attach.bridge import warn_about_ipv6_filter
from weave_cli.base.busy_containers import collect_busy
from weave_cli.base.clock import poll
from weave_cli.base.constants import MESH_DRIVER, MULTICAST_OPTION
from weave_cli.base.error_codes import NoticeCode
from weave_cli.base.escaping import quote_word
from weave_cli.base.fixes import Message, decide
from weave_cli.base.reporter import Reporter
from weave_cli.deploy.config import flags
from weave_cli.deploy.host_state import NetworkSpec, describe_network
from weave_cli.deploy.observation import read_default_networks
from weave_cli.engine import networks
from weave_cli.engine.connection.client import Docker
from weave_cli.engine.docker_network import DockerNetwork
from weave_cli.engine.restarts.reconnection import list_disconnected
from weave_cli.engine.restarts.recreated_networks import Outcome, restore_containers
from weave_cli.lifecycle.operations.gateway_bridge import ensure_gateway_ipv6, ensure_gateway_settings
from weave_cli.lifecycle.pending import find_pending_network
from weave_cli.lifecycle.session import LaunchSession, Session
from weave_cli.router_api.sync import RouterClient

_LOCK_LIMIT_S: Final = 60.0
_POLL_S: Final = 1.0


def update_network(session: LaunchSession) -> None:
    """Give the network the configured settings, or warn if containers prevent that."""
    client = session.client
    reporter = session.reporter
    config = session.config
    name = config.network_name
    wanted = describe_network(config)
    if wanted is not None and RouterClient(config.router_settings(session.settings).http_address).is_ready():
        # Containers may have come or gone since the plan.
        existing = read_default_networks(client, except_spec=wanted)
        pending = find_pending_network(client, config, existing)
        if pending and existing[name].is_blocked(wanted):
            lead = f"WARNING: {pending.message}.\nTo change it:"
            reporter.notice(Message(lead, pending.fix), NoticeCode.NETWORK_KEPT)
        elif pending:
            networks.remove_network(client, existing[name].id, name=name)
            _create(client, name, wanted, reporter)
            subnet = f"IPv6 subnet {wanted.subnet6}" if wanted.subnet6 else f"subnet {wanted.subnet}"
            reporter.notice(f"Network {name} was recreated with the {subnet}.")
        elif not (named := networks.list_named(client, name)):
            _create(client, name, wanted, reporter)
        elif not any(network.is_our_default for network in named):
            _warn_about_users_network(session, wanted)
        if wanted.subnet6:
            warn_about_ipv6_filter(reporter)
    ensure_gateway_ipv6(client, reporter)
    ensure_gateway_settings(client, reporter)


def _warn_about_users_network(session: LaunchSession, wanted: NetworkSpec) -> None:
    """Warn about the options that do not apply, because weave never recreates a network of the user."""
    name = session.config.network_name
    subnet = session.config.get("router", flags.IPALLOC_DEFAULT_SUBNET) and wanted.subnet
    fix = decide(
        "Removing it deletes its settings, and you must disconnect its containers first",
        f"docker network rm {quote_word(name)} && weave relaunch",
    )
    for network in networks.list_named(session.client, name):
        for option, actual in ((subnet, network.subnet), (wanted.subnet6, network.subnet6)):
            if option and option != actual:
                problem = f"network {name} does not get the subnet {option}, because weave did not create it"
                message = Message(f"WARNING: {problem}.\nTo change it:", fix)
                session.reporter.notice(message, NoticeCode.NETWORK_KEPT)


def _create(client: Docker, name: str, spec: NetworkSpec, reporter: Reporter) -> None:
    options = {MULTICAST_OPTION: "true"} if spec.has_multicast_route else {}
    network = DockerNetwork(
        name=name, driver=MESH_DRIVER, subnet=spec.subnet, subnet6=spec.subnet6, options=options
    )
    networks.create_network(client, network)
    _reconnect_all(client, name, reporter)


def _reconnect_all(client: Docker, network: str, reporter: Reporter) -> None:
    """Also wait for busy containers, because the plugin would not look at them until its next start."""
    tried: set[str] = set()
    busy: dict[str, str] = {}
    try:
        for _ in poll(_LOCK_LIMIT_S, _POLL_S):
            with collect_busy() as skipped:
                found = [entry for entry in list_disconnected(client, network) if entry.id not in tried]
            busy = skipped
            tried.update(container.id for container in found)
            for outcome, message in restore_containers(client, network, found):
                if outcome is Outcome.FAILED:
                    reporter.notice(f"WARNING: {message}")
            if not busy:
                break
            reporter.progress(f"waiting for Docker to unlock {', '.join(busy.values())}")
    finally:  # a user who interrupts the wait needs the remedy too
        for name in busy.values():
            reporter.notice(
                f"WARNING: Docker has locked container {name}, so it is not on the new network {network}."
                "\nTo reconnect it: weave relaunch --recreate plugin"
            )


def remove_old_network(session: Session, name: str) -> None:
    """Remove a network that is no longer the default one, or warn if containers use it."""
    for network in networks.list_default_networks(session.client, name):
        if members := network.describe_members():
            warning = f"WARNING: network {name} stays as it is, because containers use it: {members}."
            session.reporter.notice(warning, NoticeCode.NETWORK_KEPT)
        else:
            networks.remove_network(session.client, network.id, name=name)
