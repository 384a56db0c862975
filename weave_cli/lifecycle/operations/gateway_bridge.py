"""Enables IPv6 on Docker's gateway bridge, through which containers on weave's networks reach the outside.

Docker creates that bridge with IPv4 only. Its userland proxy then relays IPv6 clients of published ports, so
they all appear to come from the bridge's own address.
"""

from __future__ import annotations

import shlex
from collections.abc import Iterator
from typing import Any, Final, NamedTuple

from weave_cli import __version__
from weave_cli.base.docker_service import find_docker_service
from weave_cli.base.errors import DockerError
from weave_cli.base.interrupts import uninterruptible
from weave_cli.base.names import DOCKER_GATEWAY_BRIDGE, GLOBAL_DRIVER, LABEL, MESH_DRIVER
from weave_cli.base.plan import PlannedAction, removal
from weave_cli.base.reporter import Reporter
from weave_cli.base.settings import is_older
from weave_cli.engine import lookup, networks
from weave_cli.engine.client import Docker, read_engine_facts
from weave_cli.host.firewall.docker_rules import DOCKER_RULES_LOST, has_lost_docker_rules
from weave_cli.host.firewall.iptables import docker_manages_ipv6
from weave_cli.host.system.own_addresses import list_external_ipv6
from weave_cli.host.system.sysctls import list_autoconfigured_interfaces
from weave_cli.lifecycle.session import Session

NO_IPV6_CONSEQUENCE: Final = (
    "published ports see all IPv6 clients as the bridge's IPv4 address, and containers have no IPv6 route out"
)

#: Unique local (RFC 4193), and masqueraded, so all hosts can share it. Docker before 27 does not pick one.
_SUBNET6: Final = "fd77:6561:7665:6777::/64"
#: Marks a bridge that replaced an existing one, which `weave reset` restores.
_REPLACED_LABEL: Final = f"{LABEL}.replaced"
_SYSCTL_FILE: Final = "/etc/sysctl.d/90-accept-ra.conf"


class Obstacle(NamedTuple):
    """Why the bridge cannot get IPv6 safely now, and what to do about it."""

    reason: str
    fix: str
    is_command: bool = False


def needs_ipv6(client: Docker) -> bool:
    """Return whether the host and a non-internal weave network have IPv6, but the gateway bridge lacks it."""
    rows = lookup.list_network_rows(client)
    with_ipv6 = [row for row in rows if row.get("EnableIPv6") and not row.get("Internal")]
    return (
        any(row["Driver"] in (MESH_DRIVER, GLOBAL_DRIVER) for row in with_ipv6)
        and not any(row["Name"] == DOCKER_GATEWAY_BRIDGE for row in with_ipv6)
        and bool(list_external_ipv6())
    )


def list_obstacles(client: Docker) -> Iterator[Obstacle]:
    engine = read_engine_facts(client)
    if has_lost_docker_rules(client.settings.docker_socket):
        yield Obstacle(DOCKER_RULES_LOST, find_docker_service().restart, is_command=True)
    elif not docker_manages_ipv6():
        experimental = ' and "experimental": true' if is_older(engine.version, "27") else ""
        yield Obstacle(
            "Docker does not manage ip6tables",
            f'set "ip6tables": true{experimental} in {find_docker_service().config_file}, and restart Docker',
        )
    if devices := list_autoconfigured_interfaces():
        settings = shlex.join(f"net/ipv6/conf/{device}/accept_ra=2" for device in devices)
        yield Obstacle(
            f"with IPv6 forwarding, {', '.join(devices)} would ignore router advertisements",
            f"printf '%s\\n' {settings} >>{_SYSCTL_FILE}; sysctl -p {_SYSCTL_FILE}",
            is_command=True,
        )
    if engine.is_in_swarm:
        yield Obstacle("the swarm uses it", "leave the swarm until the next step is done")
    elif endpoints := (_inspect(client) or {}).get("Containers"):
        names = {row["Id"]: row["Names"][0].removeprefix("/") for row in lookup.list_container_rows(client)}
        running = sorted(names.get(key, key[:12]) for key in endpoints)
        yield Obstacle("containers use it", f"docker stop {' '.join(running)}", is_command=True)


def describe_fix(obstacles: list[Obstacle]) -> str:
    """Return a line for a shell, which is a comment if any step is manual."""
    steps = "; ".join([*(obstacle.fix for obstacle in obstacles), "weave relaunch"])
    return steps if all(obstacle.is_command for obstacle in obstacles) else f"# {steps}"


def ensure_gateway_ipv6(client: Docker, reporter: Reporter) -> None:
    """Create or replace the bridge if that is needed and safe; otherwise warn."""
    if not needs_ipv6(client):
        return
    obstacles = list(list_obstacles(client))
    if not obstacles:
        try:
            _add_ipv6(client)
        except DockerError as error:
            obstacles = [Obstacle(error.message, "fix that error")]
        else:
            reporter.notice(
                f"Created {DOCKER_GATEWAY_BRIDGE} with IPv6. Docker turns on IPv6 forwarding for it."
            )
            return
    reporter.notice(
        f"WARNING: {DOCKER_GATEWAY_BRIDGE} has no IPv6, so {NO_IPV6_CONSEQUENCE}.\n"
        f"It was not changed: {'; '.join(obstacle.reason for obstacle in obstacles)}.\n"
        f"To change it: {describe_fix(obstacles)}"
    )


def _add_ipv6(client: Docker) -> None:
    old = _inspect(client)
    labels = {LABEL: __version__, **({_REPLACED_LABEL: "true"} if old else {})}
    with uninterruptible():
        if old is not None:
            networks.remove_network(client, old["Id"], name=DOCKER_GATEWAY_BRIDGE)
        try:
            networks.create_gateway_network(client, old, labels, _SUBNET6)
        except DockerError:
            if old is not None and _inspect(client) is None:
                networks.create_gateway_network(client, old, {})
            raise


def restore_gateway_bridge(session: Session) -> None:
    """Undo `ensure_gateway_ipv6`, unless the bridge is in use. Raises DockerError."""
    bridge = _inspect(session.client)
    if bridge is None or LABEL not in (bridge.get("Labels") or {}) or bridge.get("Containers"):
        return
    session.reporter.progress(f"removing network {DOCKER_GATEWAY_BRIDGE}")
    with uninterruptible():
        networks.remove_network(session.client, bridge["Id"], name=DOCKER_GATEWAY_BRIDGE)
        if _REPLACED_LABEL in bridge["Labels"]:
            networks.create_gateway_network(session.client, bridge, {})


def list_gateway_removal(client: Docker) -> Iterator[PlannedAction]:
    """List the actions of `restore_gateway_bridge`, assuming that weave's containers are disconnected."""
    labels = (_inspect(client) or {}).get("Labels") or {}
    if LABEL in labels and not read_engine_facts(client).is_in_swarm:
        if _REPLACED_LABEL in labels:
            yield removal("subnet", _SUBNET6, f"from network {DOCKER_GATEWAY_BRIDGE}")
        else:
            yield removal("network", DOCKER_GATEWAY_BRIDGE)


def _inspect(client: Docker) -> dict[str, Any] | None:
    return lookup.inspect_network(client, DOCKER_GATEWAY_BRIDGE)
