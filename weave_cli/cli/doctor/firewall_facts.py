"""Reads this host's firewall rules and probes what they let through."""

from __future__ import annotations

import re
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import replace

from weave_cli.attach.bridge import firewall_facts
from weave_cli.base.errors import DockerError, HostError, WeaveError
from weave_cli.base.host_port import host_of
from weave_cli.base.names import DEFAULT_RANGE, DOCKER_GATEWAY_BRIDGE, PLUGIN_DRIVERS
from weave_cli.base.settings import Settings
from weave_cli.cli.doctor.checks.firewall import FirewallState, check_firewall
from weave_cli.cli.doctor.context import CheckContext
from weave_cli.cli.doctor.findings import Finding, Verdict
from weave_cli.engine.attachments import list_driver_networks
from weave_cli.host.devices.bridge import read_bridge
from weave_cli.host.firewall import iptables, own_rules
from weave_cli.host.firewall.facts import IsolatedExposure
from weave_cli.host.firewall.firewalld import drops_bridged_ipv6, find_zone, is_used_by_docker
from weave_cli.host.firewall.lan_bridges import list_lan_bridges
from weave_cli.host.firewall.listed_rules import find_blockers
from weave_cli.host.firewall.nftables import list_docker_bridges
from weave_cli.host.firewall.probe_results import Port, PortProbe
from weave_cli.host.firewall.probes import Path, find_path, probe_bridge, probe_ports
from weave_cli.host.firewall.program_names import find_omitted_suffix
from weave_cli.host.firewall.recorded_facts import with_router_facts
from weave_cli.host.firewall.rules import DNS_PORT
from weave_cli.host.firewall.saved_rules import find_save_problem
from weave_cli.host.netlink.interfaces import find_interface_address
from weave_cli.host.system.own_addresses import is_behind_weave
from weave_cli.net.addresses import format_address, is_in_subnets, parse_address, parse_any_cidr, parse_cidr
from weave_cli.net.overlays import choose_ports, list_kernel_ports
from weave_cli.router_api.report.connections import is_needed
from weave_cli.router_api.report.reports import Report


def find_firewall_problems(settings: Settings, report: Report) -> tuple[Finding, ...]:
    """Return warnings and failures for `weave status connections`.

    Must be fast, so it queries neither Docker nor other hosts. Returns nothing if the firewall cannot be
    read, which `weave doctor` reports.
    """
    try:
        state = read_firewall(CheckContext(settings=settings, report=report))
    except (WeaveError, OSError):
        return ()
    return tuple(finding for finding in check_firewall(state) if finding.verdict >= Verdict.WARNING)


def read_firewall(context: CheckContext) -> FirewallState:
    backend = iptables.find_backend()
    listing = tuple(iptables.list_rules(backend))
    # Use the running router's settings where its report has them.
    expected = replace(
        firewall_facts(context.settings, own_rules.read_exposures()),
        isolated_exposures=_list_isolated_exposures(context),
        mesh_port=context.port,
        clear_sources=context.clear_sources,
        dns_listen_address=find_guarded_address(context.report, listing),
    )
    listing6 = tuple(iptables.list_rules(iptables.for_ipv6(backend)))
    if not context.router_runs:
        expected = with_router_facts(expected, listing, listing6)
    port = context.port
    kernel_ports = (("udp", number) for number in list_kernel_ports(port, context.clear_sources))
    # Our rules close the VXLAN port to untrusted hosts, and without the router no trusted peer is known.
    is_guarded = not context.router_runs and expected.clear_sources
    ports = (("tcp", port), ("udp", port), *(() if is_guarded else kernel_ports))
    has_bridge = read_bridge() is not None
    subnet = parse_cidr(context.ipam["DefaultSubnet"] if context.ipam else DEFAULT_RANGE)
    port_probe, probe_error = _probe_ports(context, ports, listing, ipv6=False)
    dns_probe = _probe_dns(context)
    peers, peers6 = (tuple(_list_peers(context, ipv6=ipv6)) for ipv6 in (False, True))
    state = FirewallState(
        backend=backend,
        docker_backends=tuple(iptables.find_docker_backends()),
        nftables_bridges=tuple(list_docker_bridges()),
        repairs=tuple(own_rules.find_repairs(expected, backend)),
        listing=listing,
        ports=ports,
        router_runs=context.router_runs,
        has_bridge=has_bridge,
        bridge_probe=probe_bridge(subnet) if has_bridge else None,
        port_probe=port_probe,
        probe_error=probe_error,
        dns_probe=dns_probe,
        dns_zone=_find_blocking_zone(dns_probe),
        docker_bridges=(context.settings.docker_bridge, DOCKER_GATEWAY_BRIDGE),
        zone=_find_blocking_zone(port_probe),
        lan_bridges=list_lan_bridges(),
        omitted_suffix=find_omitted_suffix(),
        save_problem=find_save_problem(),
        drops_bridged_ipv6=_has_ipv6_networks(context) and drops_bridged_ipv6(),
        is_used=bool(peers) or not peers6,
        peers=peers,
        is_encrypted=context.report["Router"]["Encryption"] if context.report else False,
        trusted=_map_trusted(context, ipv6=False),
    )
    uses_ipv6 = (port_probe is None and not probe_error) or bool(peers6)
    port_probe, probe_error = _probe_ports(context, ports, listing6, ipv6=True)
    if port_probe is None and not probe_error:
        return state
    ipv6 = replace(
        state,
        backend=iptables.for_ipv6(backend),
        repairs=tuple(own_rules.find_repairs(expected, backend, ipv6=True)),
        listing=listing6,
        port_probe=port_probe,
        probe_error=probe_error,
        zone=_find_blocking_zone(port_probe),
        is_used=uses_ipv6,
        peers=peers6,
        trusted=_map_trusted(context, ipv6=True),
    )
    return replace(state, ipv6=ipv6)


def _map_trusted(context: CheckContext, *, ipv6: bool) -> dict[Port, tuple[str, ...]]:
    if not (trusted := context.clear_sources):
        return {}
    subnets = tuple(subnet for subnet in map(str, trusted) if (":" in subnet) == ipv6)
    return {("udp", choose_ports(context.port, trusted).vxlan): subnets}


def _list_isolated_exposures(context: CheckContext) -> tuple[IsolatedExposure, ...]:
    return tuple(
        IsolatedExposure(row["Device"], parse_any_cidr(cidr), tuple(map(parse_any_cidr, row["AllowFrom"])))
        for row in (context.report.get("Exposures", ()) if context.report else ())
        for cidr in row["Addresses"]
        if row["Network"]
    )


def _has_ipv6_networks(context: CheckContext) -> bool:
    if context.client is None:
        return False
    with suppress(DockerError):
        networks = list_driver_networks(context.client)
        return any(network.subnet6 and network.driver in PLUGIN_DRIVERS for network in networks)
    return False


def _find_blocking_zone(result: PortProbe | None) -> str:
    return find_zone(result.device) if result and _is_blocked_by_firewalld(result) else ""


def _list_peers(context: CheckContext, *, ipv6: bool) -> list[str]:
    """Return the IP addresses of connections and targets in one address family.

    Only the first is probed. An allowlist admits the connected ones, so they come last.
    """
    entries = sorted(context.connections, key=lambda entry: entry["State"] == "established")
    hosts = (host_of(entry["Address"]) for entry in entries if is_needed(entry))
    ips = [ip for ip in hosts if re.fullmatch("[0-9a-f]*:[0-9a-f:]*" if ipv6 else "[0-9.]+", ip)]
    # The mesh ports are closed to weave's own networks on purpose.
    return [ip for ip in dict.fromkeys(ips) if not is_behind_weave(ip)]


def find_guarded_address(report: Report | None, listing: Sequence[str]) -> str:
    """Return weaveDNS's address if it is on Docker's bridge; only then does the router have rules for it."""
    if report is None or "DNS" not in report or "-N WEAVE-DNS-GUARD" not in listing:
        return ""
    return host_of(report["DNS"]["Address"])


def _probe_ports(
    context: CheckContext, ports: Sequence[Port], listing: Sequence[str], *, ipv6: bool
) -> tuple[PortProbe | None, str]:
    """Return the probe's result, or None and the error.

    With trusted subnets, our own rules close the VXLAN port to all other hosts. It is probed only from a
    trusted address, and the remaining ports from an untrusted peer if there is one.
    """
    trusted = context.clear_sources or ()
    peers = sorted(_list_peers(context, ipv6=ipv6), key=lambda ip: is_in_subnets(ip, trusted))
    path = find_path(next(iter(peers), None), ipv6=ipv6)
    if path is None:
        return None, ""
    outgoing = [blocker.port for blocker in find_blockers(listing, "OUTPUT", ports, path.other)]
    try:
        if not trusted or is_in_subnets(path.other, trusted):
            return probe_ports(ports, path, outgoing=outgoing), ""
        vxlan = ("udp", choose_ports(context.port, trusted).vxlan)
        result = probe_ports([port for port in ports if port != vxlan], path, outgoing=outgoing)
        if peers and is_in_subnets(peers[-1], trusted) and (path := find_path(peers[-1], ipv6=ipv6)):
            second = probe_ports([vxlan], path)
            # The device selects the firewalld zone that the fix names.
            device = result.device if result.blocked else second.device
            result = result._replace(device=device, blocked=result.blocked + second.blocked)
        return result, ""
    except HostError as error:
        return None, error.message


def _probe_dns(context: CheckContext) -> PortProbe | None:
    """Probe like a container on a plugin network, from the gateway bridge, which may not exist yet."""
    own = find_interface_address(context.settings.docker_bridge)
    if own is None or context.report is None or "DNS" not in context.report:
        return None
    gateway = find_interface_address(DOCKER_GATEWAY_BRIDGE)
    with suppress(HostError):  # already reported through `probe_error`
        path = Path(DOCKER_GATEWAY_BRIDGE, own, format_address(parse_address(gateway or own) + 1))
        result = probe_ports([("udp", DNS_PORT)], path)
        may_get_zone = gateway is None and _is_blocked_by_firewalld(result)
        return None if may_get_zone and is_used_by_docker(context.settings.docker_bridge) else result
    return None


def _is_blocked_by_firewalld(result: PortProbe) -> bool:
    return any(
        entry.dropping_chain is not None and entry.dropping_chain.is_firewalld for entry in result.blocked
    )
