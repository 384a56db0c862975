"""Checks of Docker's gateway bridge, which connects containers to the outside but not to each other."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from contextlib import suppress
from dataclasses import replace
from ipaddress import IPv4Interface, ip_network

from weave_cli.base.constants import DOCKER_GATEWAY_BRIDGE
from weave_cli.base.docker_service import advise_on_docker_restart, find_docker_service
from weave_cli.base.fixes import Fix, advise, decide
from weave_cli.cli.doctor.context import CheckContext
from weave_cli.cli.doctor.daemon_commands import format_resume
from weave_cli.diagnosis.egress import explain_egress_fault
from weave_cli.diagnosis.findings import Finding, failure, note, warning
from weave_cli.engine import lookup
from weave_cli.engine.api_types import NetworkDetails, NetworkMember
from weave_cli.engine.connection.client import Docker
from weave_cli.engine.connection.errors import QueryError
from weave_cli.engine.container_values import read_row_name
from weave_cli.engine.gateway_settings import is_isolated_by_weave
from weave_cli.host.devices.port_guard import HAIRPIN, ISOLATED, has_flag
from weave_cli.host.firewall.docker_rules import DOCKER_RULES_LOST, has_lost_docker_rules
from weave_cli.host.firewall.gateway_isolation import is_isolation_complete
from weave_cli.host.netlink.interfaces import find_interface_address
from weave_cli.host.netlink.links import find_link, list_addresses, list_links
from weave_cli.host.netlink.netns import call_in_namespace, read_guest_addresses
from weave_cli.host.system.listeners import read_remote_addresses
from weave_cli.host.system.sysctls import find_disabled_forwarding
from weave_cli.lifecycle.gateway_advice import find_advice
from weave_cli.lifecycle.guest_advice import find_guest_advice
from weave_cli.lifecycle.operations.gateway_bridge import (
    NO_IPV6_CONSEQUENCE,
    describe_fix,
    list_obstacles,
    needs_operator_for_ipv6,
    read_host_settings,
)
from weave_cli.local.gateway_egress import list_egress_faults
from weave_cli.net.addresses import Cidr6, parse_any_cidr
from weave_cli.router_api.report.plugin_problems import EgressFault


def check_gateway(context: CheckContext) -> Iterator[Finding]:
    if context.client is None:
        return
    faults = set(list_egress_faults(context.client))
    if has_lost_docker_rules(context.settings.docker_socket):
        faults -= {EgressFault.NAT, EgressFault.NAT6}
        yield failure(
            "gateway.nat",
            DOCKER_RULES_LOST,
            why="containers have no external connectivity, and new ones cannot publish ports",
            fix=advise("Remove 'flush ruleset' from /etc/nftables.conf.") + advise_on_docker_restart(),
        )
    else:
        yield from _check_ipv6(context.client)
    yield from map(_add_egress_fix, sorted(faults))
    bridge = lookup.inspect_network(context.client, DOCKER_GATEWAY_BRIDGE)
    if guests := find_guest_advice(bridge):
        yield note("gateway.guests", guests.message, why=guests.why, fix=guests.fix)
    if bridge:
        endpoints = bridge.get("Containers") or {}
        if endpoints and is_isolated_by_weave(bridge) and not is_isolation_complete():
            yield warning(
                "gateway.isolation",
                f"the rules that isolate the containers on {DOCKER_GATEWAY_BRIDGE} are missing",
                why="containers of different networks can reach each other; the plugin restores the rules",
                fix=format_resume(context),
            )
        yield from _check_own_address(bridge)
        yield from _check_settings(context.client, bridge)
        yield from _check_published_ports(context.client, endpoints)
        yield from _check_addresses(context.client, endpoints)


def _add_egress_fix(fault: EgressFault) -> Finding:
    finding = explain_egress_fault(fault)
    if fault in (EgressFault.NAT, EgressFault.NAT6):
        fix = advise_on_docker_restart(effect="Docker restores its rules only when it starts")
        return replace(finding, fix=fix)
    sysctl = find_disabled_forwarding(DOCKER_GATEWAY_BRIDGE, ipv6=fault is EgressFault.FORWARDING6)
    return replace(finding, why=f"{sysctl} is 0, so {finding.why}", fix=advise_on_forwarding(sysctl))


def advise_on_forwarding(sysctl: str) -> Fix:
    cost = "This host then routes between all its networks, and IPv6 SLAAC needs accept_ra=2"
    return decide(cost, f"sysctl -w {sysctl}=1") + advise("also in /etc/sysctl.d")


def _check_own_address(bridge: NetworkDetails) -> Iterator[Finding]:
    """Docker does not restore the addresses that `nmcli networking off`, for example, removes."""
    link = find_link(DOCKER_GATEWAY_BRIDGE)
    if link is None:
        return
    present = list_addresses(link, with_ipv6=True)
    commands = [] if link.is_up else [f"ip link set {link.name} up"]
    for pool in bridge.get("IPAM", {}).get("Config") or ():
        subnet = parse_any_cidr(pool["Subnet"]).subnet
        is_enabled = bridge.get("EnableIPv6") or not isinstance(subnet, Cidr6)
        if is_enabled and all(cidr.subnet != subnet for cidr in present):
            gateway = (pool.get("Gateway") or str(ip_network(str(subnet))[1])).partition("/")[0]
            commands.append(f"ip address add {gateway}/{subnet.prefix_len} dev {link.name}")
    if commands:
        yield failure(
            "gateway.address",
            f"{link.name} {'has lost its address' if link.is_up else 'is down'}",
            why="containers reach neither weaveDNS nor the outside; a network manager may be the cause",
            fix=decide("This host then routes that subnet to the bridge again", " && ".join(commands)),
        )


def _check_settings(client: Docker, bridge: NetworkDetails) -> Iterator[Finding]:
    """Check that the bridge has the engine's default options, and an MTU that fits the uplink."""
    try:
        settings = read_host_settings(client)
    except QueryError as error:  # as from an authorization plugin
        yield note("gateway.unchecked", f"settings not checked: {error.message}")
        return
    advice = find_advice(client, bridge, settings)
    if advice and advice.is_harmful:
        yield warning("gateway.settings", advice.message, why=advice.why, fix=advice.fix)
    elif advice:
        yield note("gateway.settings", advice.message, why=advice.why, fix=advice.fix)


def _check_ipv6(client: Docker) -> Iterator[Finding]:
    """Check that containers with IPv6 addresses have external IPv6 connectivity."""
    if not needs_operator_for_ipv6(client):
        return
    obstacles = list(list_obstacles(client))
    reasons = "; ".join(obstacle.reason for obstacle in obstacles)
    yield warning(
        "gateway.ipv6",
        f"{DOCKER_GATEWAY_BRIDGE} has no IPv6" + (f": {reasons}" if reasons else ""),
        why=NO_IPV6_CONSEQUENCE,
        fix=describe_fix(client, obstacles),
    )


def _check_published_ports(client: Docker, endpoints: Mapping[str, NetworkMember]) -> Iterator[Finding]:
    """Name the containers whose published ports their neighbours on the bridge cannot reach.

    This is a note because most containers never connect to a published port.
    """
    if not _lacks_userland_proxy():
        return
    names = sorted(
        read_row_name(row)
        for row in lookup.list_container_rows(client)
        if row["Id"] in endpoints and any(port.get("PublicPort") for port in row.get("Ports") or ())
    )
    if names:
        when = f'Or, after setting "userland-proxy": true in {find_docker_service().config_file}'
        yield note(
            "gateway.published",
            f"local containers on weave networks cannot reach the published ports of {', '.join(names)}",
            why=f"Docker's userland proxy is off, and {DOCKER_GATEWAY_BRIDGE} isolates its containers",
            fix=advise("Connect to the container's name and its own port.")
            + advise_on_docker_restart(when=when),
        )


def _lacks_userland_proxy() -> bool:
    """Whether our containers' ports are in hairpin mode, which Docker uses in place of its proxy."""
    bridge = find_link(DOCKER_GATEWAY_BRIDGE)
    return bridge is not None and any(
        port.master == bridge.index and has_flag(port, ISOLATED) and has_flag(port, HAIRPIN)
        for port in list_links()
    )


def _check_addresses(client: Docker, endpoints: Mapping[str, NetworkMember]) -> Iterator[Finding]:
    """Find containers that connect to addresses on the bridge, typically because a peer advertised one.

    A container's own address counts, because its peer on another host often has the same one. This is a note
    because a program without peers may also connect to itself there.
    """
    gateway = find_interface_address(DOCKER_GATEWAY_BRIDGE)
    for container in lookup.list_running(client):
        if container.id not in endpoints or not (cidr := endpoints[container.id].get("IPv4Address")):
            continue
        subnet = IPv4Interface(cidr).network
        with suppress(ProcessLookupError):
            remotes = call_in_namespace(container.pid, read_remote_addresses)
            on_bridge = [address for address in remotes if address in subnet and str(address) != gateway]
            if on_bridge and read_guest_addresses(container.pid):
                yield note(
                    "gateway.advertised",
                    f"container {container.name} has tried to connect to {min(on_bridge)}"
                    f" on {DOCKER_GATEWAY_BRIDGE}, where it cannot reach other containers",
                    why="a clustered program may be advertising the address of eth0 or of its default route",
                    fix=advise("make each member advertise its weave address, which 'hostname -i' prints"),
                )
