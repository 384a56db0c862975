"""Gives Docker's gateway bridge the host's settings and IPv6 at launch, and undoes that at reset."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import suppress
from datetime import timedelta
from typing import TYPE_CHECKING, Final, NamedTuple

from weave_cli.base.constants import DOCKER_GATEWAY_BRIDGE, LABEL
from weave_cli.base.docker_service import advise_on_docker_restart, find_docker_service
from weave_cli.base.errors import DockerError, HostError
from weave_cli.base.escaping import join_words
from weave_cli.base.fixes import NO_FIX, Fix, Message, advise, decide
from weave_cli.base.interrupts import uninterruptible
from weave_cli.base.plan import PlannedAction, removal
from weave_cli.base.reporter import Reporter
from weave_cli.base.settings import is_older
from weave_cli.deploy.gateway_ipv6 import add_ipv6, may_add_unattended, needs_ipv6
from weave_cli.engine import networks
from weave_cli.engine.api_types import NetworkDetails
from weave_cli.engine.connection.client import Docker, read_engine_facts
from weave_cli.engine.connection.errors import QueryError
from weave_cli.engine.container_values import read_labels
from weave_cli.engine.gateway_network import (
    SUBNET6,
    copy_gateway,
    has_our_ipv6,
    inspect_gateway,
    is_replaceable,
    read_bridge_defaults,
    remove_probes,
    replace_if_outdated,
)
from weave_cli.engine.gateway_settings import REPLACED_LABEL, HostSettings, is_isolated_by_weave
from weave_cli.host.firewall.docker_rules import DOCKER_RULES_LOST, has_lost_docker_rules
from weave_cli.host.firewall.gateway_isolation import list_isolation_tables, remove_isolation
from weave_cli.host.firewall.iptables import docker_manages_ipv6
from weave_cli.host.netlink.routes import read_uplink_mtu
from weave_cli.host.system.sysctls import list_autoconfigured_interfaces
from weave_cli.lifecycle.gateway_advice import advise_on_vacating, find_advice
from weave_cli.lifecycle.guest_advice import find_guest_advice

if TYPE_CHECKING:  # doctor imports this module, and needs no session
    from weave_cli.lifecycle.session import Session

NO_IPV6_CONSEQUENCE: Final = (
    "published ports see all IPv6 clients as the bridge's IPv4 address, and containers have no IPv6 route out"
)

_SYSCTL_FILE: Final = "/etc/sysctl.d/90-accept-ra.conf"


class Obstacle(NamedTuple):
    """Why the bridge cannot get IPv6 safely now, and what to do about it."""

    reason: str
    fix: Fix


#: Its fix encloses the relaunch.
_IN_USE: Final = Obstacle("containers use it", NO_FIX)


def read_host_settings(client: Docker) -> HostSettings:
    return HostSettings(read_bridge_defaults(client), read_uplink_mtu())


def ensure_gateway_settings(client: Docker, reporter: Reporter) -> None:
    """Replace an outdated bridge if that is allowed; otherwise warn. The plugin creates a missing one."""
    try:
        bridge = inspect_gateway(client)
        _warn_about_guests(bridge, reporter)
        if bridge is None:
            return
        settings = read_host_settings(client)
        with uninterruptible():
            is_replaced = replace_if_outdated(client, bridge, settings)
        advice = None if is_replaced else find_advice(client, bridge, settings)
    except QueryError as error:
        reporter.notice(f"WARNING: {DOCKER_GATEWAY_BRIDGE} may lack settings of this host: {error.message}")
        return
    if is_replaced:
        reporter.notice(f"Recreated {DOCKER_GATEWAY_BRIDGE} with the settings of this host.")
    elif advice:
        reporter.notice(Message(f"WARNING: {advice.message}: {advice.why}.\nTo change it:", advice.fix))


def _warn_about_guests(bridge: NetworkDetails | None, reporter: Reporter) -> None:
    with suppress(HostError):  # the router and doctor report an unreadable firewall
        if advice := find_guest_advice(bridge):
            reporter.notice(
                Message(f"WARNING: {advice.message}: {advice.why}.\nTo connect them:", advice.fix)
            )


def needs_operator_for_ipv6(client: Docker) -> bool:
    """Return whether the bridge needs IPv6, and the plugin will not add it for the next container."""
    if not needs_ipv6(client):
        return False
    bridge = inspect_gateway(client)
    return bool(bridge and bridge.get("Containers")) or not may_add_unattended(client)


def list_obstacles(client: Docker) -> Iterator[Obstacle]:
    engine = read_engine_facts(client)
    if has_lost_docker_rules(client.settings.docker_socket):
        yield Obstacle(DOCKER_RULES_LOST, advise_on_docker_restart())
    elif not docker_manages_ipv6():
        experimental = ' and "experimental": true' if is_older(engine.version, "27") else ""
        edit = advise(f'Set "ip6tables": true{experimental} in {find_docker_service().config_file}.')
        yield Obstacle("Docker does not manage ip6tables", edit + advise_on_docker_restart())
    if devices := list_autoconfigured_interfaces():
        settings = join_words(f"net/ipv6/conf/{device}/accept_ra=2" for device in devices)
        yield Obstacle(
            f"with IPv6 forwarding, {', '.join(devices)} would ignore router advertisements",
            decide(
                "With this setting, they accept advertisements even while the host forwards",
                f"printf '%s\\n' {settings} >>{_SYSCTL_FILE}; sysctl -p {_SYSCTL_FILE}",
            ),
        )
    if engine.is_in_swarm:
        yield Obstacle("the swarm uses it", advise("Leave the swarm until the next step is done."))
    elif (bridge := inspect_gateway(client)) and bridge.get("Containers"):
        yield _IN_USE
    if (bridge := inspect_gateway(client)) and (stopped := networks.list_stopped(client, bridge)):
        yield Obstacle(
            "stopped containers could not start on a new one",
            advise(f"Disconnect {', '.join(stopped)} from it."),
        )


def describe_fix(client: Docker, obstacles: list[Obstacle]) -> Fix:
    """Return the steps that remove the obstacles, and then the relaunch that adds IPv6."""
    cost = f"A relaunch then recreates {DOCKER_GATEWAY_BRIDGE}, and Docker turns on IPv6 forwarding"
    relaunch = decide(cost, "weave relaunch")
    if _IN_USE in obstacles and (bridge := inspect_gateway(client)):
        relaunch = advise_on_vacating(client, bridge, "weave relaunch", cost=cost)
    return sum((obstacle.fix for obstacle in obstacles), NO_FIX) + relaunch


def ensure_gateway_ipv6(client: Docker, reporter: Reporter) -> None:
    """Create or replace the bridge if that is needed and safe; otherwise warn."""
    if not needs_ipv6(client):
        return
    obstacles = list(list_obstacles(client))
    if not obstacles:
        try:
            settings = read_host_settings(client)
            with uninterruptible():
                add_ipv6(client, settings)
        except DockerError as error:
            obstacles = [Obstacle(error.message, advise("Fix that error."))]
        else:
            reporter.notice(
                f"Created {DOCKER_GATEWAY_BRIDGE} with IPv6. Docker turns on IPv6 forwarding for it."
            )
            return
    reporter.notice(describe_missing_ipv6(client, obstacles))


def describe_missing_ipv6(client: Docker, obstacles: list[Obstacle]) -> Message:
    lines = [f"WARNING: {DOCKER_GATEWAY_BRIDGE} has no IPv6, so {NO_IPV6_CONSEQUENCE}."]
    if obstacles:
        lines.append(f"It was not changed: {'; '.join(obstacle.reason for obstacle in obstacles)}.")
    return Message("\n".join([*lines, "To change it:"]), describe_fix(client, obstacles))


def restore_gateway_bridge(session: Session) -> None:
    """Undo `ensure_gateway_ipv6` and weave's isolation, unless the bridge is in use. Raises WeaveError.

    A bridge with neither stays, like one that Docker has created.
    """
    remove_probes(session.client, older_than=timedelta())
    if bridge := inspect_gateway(session.client):
        _restore_if_unused(session, bridge)
        bridge = inspect_gateway(session.client)
    if bridge is None or not is_isolated_by_weave(bridge):
        remove_isolation()
    elif read_engine_facts(session.client).is_in_swarm:
        session.reporter.notice(
            f"WARNING: the swarm uses weave's {DOCKER_GATEWAY_BRIDGE}. After the next boot, nothing isolates"
            " its containers from each other.\nFor the commands that change it, run: weave doctor"
        )
    if bridge is not None:
        _warn_about_guests(bridge, session.reporter)


def _restore_if_unused(session: Session, bridge: NetworkDetails) -> None:
    if (
        not _depends_on_weave(bridge)
        or bridge.get("Containers")
        or networks.list_stopped(session.client, bridge)
    ):
        return
    if REPLACED_LABEL not in read_labels(bridge) and not is_replaceable(session.client, bridge):
        return
    session.reporter.progress(f"removing network {DOCKER_GATEWAY_BRIDGE}")
    with uninterruptible():
        networks.remove_network(session.client, bridge["Id"], name=DOCKER_GATEWAY_BRIDGE)
        if REPLACED_LABEL in read_labels(bridge):
            copy_gateway(session.client, bridge, {}, with_ipv6=False)


def list_gateway_removal(client: Docker) -> Iterator[PlannedAction]:
    """List the actions of `restore_gateway_bridge`, assuming that weave's containers are disconnected."""
    bridge = inspect_gateway(client)
    if bridge is not None and _depends_on_weave(bridge) and not read_engine_facts(client).is_in_swarm:
        if REPLACED_LABEL in read_labels(bridge):
            yield removal("subnet", SUBNET6, f"from network {DOCKER_GATEWAY_BRIDGE}")
        else:
            yield removal("network", DOCKER_GATEWAY_BRIDGE)
    yield from (removal("nftables table", name) for name in list_isolation_tables())


def _depends_on_weave(bridge: NetworkDetails) -> bool:
    return (LABEL in (bridge.get("Labels") or {}) and has_our_ipv6(bridge)) or is_isolated_by_weave(bridge)
