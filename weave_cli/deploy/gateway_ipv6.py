"""Decides when docker_gwbridge gets IPv6, and recreates it for that.

Docker creates that bridge with IPv4 only. Its userland proxy then relays IPv6 clients of published ports, so
they all appear to come from the bridge's own address.
"""

from __future__ import annotations

from weave_cli import __version__
from weave_cli.base.constants import DOCKER_GATEWAY_BRIDGE, LABEL, PLUGIN_DRIVERS
from weave_cli.base.errors import DockerError, HostError
from weave_cli.deploy.gateway_isolator import should_isolate
from weave_cli.deploy.new_gateway import create_new_gateway
from weave_cli.engine import lookup, networks
from weave_cli.engine.api_types import NetworkDetails, NetworkRow
from weave_cli.engine.attachments import list_attachments
from weave_cli.engine.connection.client import Docker, read_engine_facts
from weave_cli.engine.docker_network import decode_network
from weave_cli.engine.gateway_network import copy_gateway, inspect_gateway, recreate_gateway
from weave_cli.engine.gateway_settings import REPLACED_LABEL, Creator, HostSettings, find_creator
from weave_cli.host.firewall.docker_rules import has_docker_rules
from weave_cli.host.firewall.iptables import docker_manages_ipv6
from weave_cli.host.system.own_addresses import list_external_ipv6
from weave_cli.host.system.sysctls import has_ipv6_default_route, list_autoconfigured_interfaces


def lacks_ipv6(client: Docker) -> bool:
    """Return whether a weave network that is not internal has IPv6, but the bridge does not."""
    rows = lookup.list_network_rows(client)
    has_bridge = any(row["Name"] == DOCKER_GATEWAY_BRIDGE and row.get("EnableIPv6") for row in rows)
    return not has_bridge and any(map(_asks_for_ipv6, rows))


def has_ipv6_containers(client: Docker) -> bool:
    """Return whether a container of this host, running or not, is on such a network."""
    rows = lookup.list_network_rows(client)
    names = {row["Name"] for row in rows if _asks_for_ipv6(row)}
    attachments = list_attachments(client, list(map(decode_network, rows)), names)
    return any(attachment.network in names for attachment in attachments)


def _asks_for_ipv6(row: NetworkRow) -> bool:
    return row["Driver"] in PLUGIN_DRIVERS and bool(row.get("EnableIPv6")) and not row.get("Internal")


def needs_ipv6(client: Docker) -> bool:
    """Return whether the bridge lacks IPv6 on a host that IPv6 clients can reach."""
    return lacks_ipv6(client) and bool(list_external_ipv6())


def is_host_ready() -> bool:
    """Return whether the host has IPv6, and keeps it when Docker turns on forwarding.

    Without a default route, the host may be booting, and yet to receive its first router advertisement.
    """
    return has_ipv6_default_route() and bool(list_external_ipv6()) and not list_autoconfigured_interfaces()


def may_add_unattended(client: Docker) -> bool:
    """Return whether the plugin may give the bridge IPv6 once no running container uses it.

    This is stricter than a launch, whose operator sees the result. Raises DockerError.
    """
    if not is_host_ready() or read_engine_facts(client).is_in_swarm:
        return False
    bridge = inspect_gateway(client)
    if bridge and (find_creator(bridge) is Creator.OPERATOR or networks.list_stopped(client, bridge)):
        return False
    try:
        return has_docker_rules() and docker_manages_ipv6()
    except HostError:
        return False


def add_ipv6(client: Docker, settings: HostSettings) -> None:
    """Create or replace the bridge. Raises DockerError, after restoring a bridge that was removed."""
    old = inspect_gateway(client)
    if old is not None:
        networks.remove_network(client, old["Id"], name=DOCKER_GATEWAY_BRIDGE)
    try:
        _recreate(client, old, settings, with_ipv6=True)
    except DockerError:
        if old is not None and inspect_gateway(client) is None:
            _recreate(client, old, settings, with_ipv6=False)
        if lacks_ipv6(client):  # otherwise the plugin and a command did this at once
            raise


def _recreate(client: Docker, old: NetworkDetails | None, settings: HostSettings, *, with_ipv6: bool) -> None:
    if old is not None and find_creator(old) is Creator.OPERATOR:
        labels = {LABEL: __version__, REPLACED_LABEL: "true"} if with_ipv6 else {}
        copy_gateway(client, old, labels, with_ipv6=with_ipv6)
    elif old is not None:
        recreate_gateway(client, settings, old, with_ipv6=with_ipv6)
    else:
        create_new_gateway(client, settings, with_ipv6=with_ipv6, by_weave=should_isolate(client))
