"""Reads this host's firewall rules and probes what they let through."""

from __future__ import annotations

import re
import socket
import time
from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from dataclasses import replace
from ipaddress import ip_address
from typing import Final

from weave_cli.attach.bridge import firewall_facts
from weave_cli.base.clock import read_steady
from weave_cli.base.constants import (
    DEFAULT_RANGE,
    DNS_PORT,
    DOCKER_GATEWAY_BRIDGE,
    PLUGIN_DRIVERS,
    TUNNEL_DEVICE,
)
from weave_cli.base.errors import DockerError, HostError, WeaveError
from weave_cli.base.host_port import host_of
from weave_cli.base.settings import Settings, is_older
from weave_cli.cli.dns_default.state import read_docker_dns
from weave_cli.cli.doctor.checks.firewall import check_firewall
from weave_cli.cli.doctor.context import CheckContext
from weave_cli.cli.doctor.daemon_commands import format_resume
from weave_cli.cli.doctor.firewall_state import FirewallState
from weave_cli.diagnosis.connections import find_live_connections, is_needed, may_be_blocked
from weave_cli.diagnosis.findings import Finding, Verdict
from weave_cli.diagnosis.host_states import HostCondition, list_hosts
from weave_cli.engine.attachments import list_driver_networks
from weave_cli.engine.connection.client import read_info
from weave_cli.host.devices.bridge import read_bridge
from weave_cli.host.firewall import iptables, own_rules
from weave_cli.host.firewall.facts import FirewallFacts, IsolatedExposure
from weave_cli.host.firewall.firewalld import drops_bridged_ipv6, find_zone, is_used_by_docker
from weave_cli.host.firewall.lan_bridges import list_lan_bridges
from weave_cli.host.firewall.nftables import list_docker_bridges
from weave_cli.host.firewall.probe_results import Port, PortProbe
from weave_cli.host.firewall.probes import (
    HTTPS_PORT,
    Path,
    find_path,
    probe_bridge,
    probe_forwarding,
    probe_ports,
)
from weave_cli.host.firewall.program_names import find_omitted_suffix
from weave_cli.host.firewall.recorded_facts import (
    has_spare_dns_port,
    read_peer_sources,
    read_sleeve_senders,
    with_router_facts,
)
from weave_cli.host.firewall.rules import NAT
from weave_cli.host.firewall.saved_rules import find_save_problem
from weave_cli.host.netlink.interfaces import find_interface_address
from weave_cli.host.system.own_addresses import is_behind_weave
from weave_cli.net.addresses import format_address, is_in_subnets, parse_address, parse_any_cidr, parse_cidr
from weave_cli.net.overlays import choose_ports, list_kernel_ports
from weave_cli.router_api.report.reports import Report

#: The router adapts its rules to a new bridge within these times. iptables-legacy sends no events.
_REPAIR_S: Final = 5.0
_LEGACY_REPAIR_S: Final = 25.0
_POLL_S: Final = 0.5


def find_firewall_problems(settings: Settings, report: Report) -> tuple[Finding, ...]:
    """Return warnings and failures for `weave status connections`.

    Must be fast, so it queries neither Docker nor other hosts, and does not wait for the router to repair
    its rules. Returns nothing if the firewall cannot be read, which `weave doctor` reports.
    """
    try:
        state = read_firewall(CheckContext(settings=settings, report=report), checks_rules=False)
    except (WeaveError, OSError):
        return ()
    return tuple(finding for finding in check_firewall(state) if finding.verdict >= Verdict.WARNING)


def read_firewall(context: CheckContext, *, checks_rules: bool = True) -> FirewallState:
    backend = iptables.find_backend()
    listing = tuple(iptables.list_rules(backend))
    listing6 = tuple(iptables.list_rules(iptables.for_ipv6(backend)))
    # Use the running router's settings where its report has them.
    expected = replace(
        firewall_facts(context.settings, own_rules.read_exposures()),
        isolated_exposures=_list_isolated_exposures(context),
        mesh_port=context.port,
        clear_sources=context.clear_sources,
        peer_sources=read_peer_sources(listing, listing6),
        sleeve_senders=read_sleeve_senders((*listing, *listing6)),
        dns_listen_address=find_guarded_address(context.report, listing),
        uses_spare_dns_port=has_spare_dns_port(listing),
    )
    if not context.router_runs:
        expected = with_router_facts(expected, listing, listing6)
    # First, so that the probes see the repaired rules.
    repairs = _find_repairs(context, expected, backend, ipv6=False) if checks_rules else ()
    own = own_rules.read_mesh_address(backend)
    port = context.port
    kernel_ports = (("udp", number) for number in list_kernel_ports(port, context.clear_sources))
    # Our rules close the VXLAN port to untrusted hosts, and without the router no trusted peer is known.
    is_guarded = not context.router_runs and expected.clear_sources
    ports = (("tcp", port), ("udp", port), *(() if is_guarded else kernel_ports))
    has_bridge = read_bridge() is not None
    subnet = parse_cidr(context.ipam["DefaultSubnet"] if context.ipam else DEFAULT_RANGE)
    port_probe, probe_error = _probe_ports(context, ports, own, ipv6=False)
    docker_bridges = (context.settings.docker_bridge, DOCKER_GATEWAY_BRIDGE)
    # Only with its guard does weave admit queries from Docker's other bridges.
    other_bridges = _list_other_bridges(backend, docker_bridges) if expected.dns_listen_address else []
    dns_probes = tuple(_probe_dns(context, other_bridges))
    tunnel_probe = _probe_tunnel(context)
    # Weave itself keeps containers from the mesh's port.
    forward_probe = None if port == HTTPS_PORT else _probe_forwarding(DOCKER_GATEWAY_BRIDGE, own)
    is_cut_off = forward_probe is not None and bool(forward_probe.blocked)
    docker_probe = _probe_forwarding(context.settings.docker_bridge, own) if is_cut_off else None
    nftables_bridges = tuple(list_docker_bridges())
    directions = _find_directions(context.report)
    peers, peers6 = (tuple(_list_peers(context, ipv6=ipv6)) for ipv6 in (False, True))
    state = FirewallState(
        backend=backend,
        docker_backends=tuple(iptables.find_docker_backends()),
        nftables_bridges=nftables_bridges,
        docker_firewall=_read_docker_firewall(context) if nftables_bridges else "",
        repairs=repairs,
        listing=listing,
        ports=ports,
        router_runs=context.router_runs,
        has_bridge=has_bridge,
        resume=format_resume(context),
        bridge_probe=probe_bridge(subnet) if has_bridge else None,
        port_probe=port_probe,
        probe_error=probe_error,
        admits_neighbours=not peers and _admits_neighbours(port_probe),
        only_dials=directions == {"outbound"},
        misses_targets=context.report is not None and _misses_targets(context.report),
        only_accepts=directions is not None and "outbound" not in directions,
        tunnel_probe=tunnel_probe,
        forward_probe=forward_probe,
        forwards_for_docker=docker_probe is not None and not docker_probe.blocked,
        lacks_docker_filter="-N DOCKER" not in listing and "-N DOCKER" in iptables.list_rules(backend, NAT),
        dns_probes=dns_probes,
        dns_bridges=(*docker_bridges, *(name for name in other_bridges if not re.match(r"br-\w", name))),
        is_default_dns=any(probe.blocked and _is_default_dns(context, probe.own) for probe in dns_probes),
        docker_bridges=docker_bridges,
        zones=_find_blocking_zones([port_probe, tunnel_probe, *dns_probes]),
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
    port_probe, probe_error = _probe_ports(context, ports, own, ipv6=True)
    if port_probe is None and not probe_error:
        return state
    ipv6 = replace(
        state,
        backend=iptables.for_ipv6(backend),
        repairs=_find_repairs(context, expected, backend, ipv6=True) if checks_rules else (),
        listing=listing6,
        port_probe=port_probe,
        probe_error=probe_error,
        admits_neighbours=False,
        zones=_find_blocking_zones([port_probe]),
        is_used=uses_ipv6,
        peers=peers6,
        trusted=_map_trusted(context, ipv6=True),
    )
    return replace(state, ipv6=ipv6)


def _find_repairs(
    context: CheckContext, expected: FirewallFacts, backend: str, *, ipv6: bool
) -> tuple[str, ...]:
    """Return the repairs that a running router does not make by itself, as it does after `compose up`."""
    repairs = own_rules.find_repairs(expected, backend, ipv6=ipv6)
    deadline = read_steady() + (_LEGACY_REPAIR_S if backend == iptables.LEGACY else _REPAIR_S)
    while repairs and context.router is not None and context.router_runs and read_steady() < deadline:
        time.sleep(_POLL_S)
        remaining = own_rules.find_repairs(expected, backend, ipv6=ipv6)
        repairs = [line for line in repairs if line in remaining]
    return tuple(repairs)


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


def _find_blocking_zones(probes: Iterable[PortProbe | None]) -> dict[str, str]:
    return {
        probe.device: find_zone(probe.device) for probe in probes if probe and _is_blocked_by_firewalld(probe)
    }


def _read_docker_firewall(context: CheckContext) -> str:
    with suppress(DockerError):
        info = read_info(context.client) if context.client else {}
        if backend := info.get("FirewallBackend"):
            return str(backend.get("Driver", "")).removesuffix("+firewalld")
        if "ServerVersion" in info and is_older(info["ServerVersion"], "29.0"):
            return "iptables"
    return ""


def _is_default_dns(context: CheckContext, address: str) -> bool:
    with suppress(HostError):  # the checks of DNS report it
        return address in read_docker_dns(context.settings).servers
    return False


def _find_directions(report: Report | None) -> set[str] | None:
    """Return the directions of the connections; None if a firewall could keep a host away or slow it down."""
    if report is None:
        return set()
    hosts = list_hosts(report)
    if not all(host.is_in_mesh and host.state is not HostCondition.NOT_RESPONDING for host in hosts):
        return None
    if may_be_blocked(report["Router"]["Connections"]) and any(host.needs_attention for host in hosts):
        return None
    connections = find_live_connections(report["Router"]).values()
    return {"outbound" if connection["Outbound"] else "inbound" for connection in connections}


def _misses_targets(report: Report) -> bool:
    """Only configured targets count, because a host also dials missing members that are behind NAT."""
    router = report["Router"]
    targets = {host_of(target) for target in router["Targets"] or ()}
    missing = (*router.get("SilentPeers", ()), *router.get("UnreachablePeers", ()))
    lost_targets = {peer["Name"] for peer in missing if peer["Address"] in targets}
    unhealthy = {host.key for host in list_hosts(report) if host.needs_attention}
    has_inbound = not all(connection["Outbound"] for connection in router["Connections"])
    return bool(unhealthy) and unhealthy <= lost_targets and not has_inbound


def _list_peers(context: CheckContext, *, ipv6: bool) -> list[str]:
    """Return the IP addresses of connections and targets in one address family.

    Only the first is probed. An allowlist admits the connected ones, so they come last. Among those,
    the ones that have connected to this host need its ports, so they precede the others.
    """
    entries = sorted(
        context.connections, key=lambda entry: (entry["State"] == "established", entry["Outbound"])
    )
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
    context: CheckContext, ports: Sequence[Port], own: str | None, *, ipv6: bool
) -> tuple[PortProbe | None, str]:
    """Return the probe's result, or None and the error.

    With trusted subnets, our own rules close the VXLAN port to all other hosts. It is probed only from a
    trusted address, and the remaining ports from an untrusted peer if there is one.
    """
    trusted = context.clear_sources or ()
    peers = sorted(_list_peers(context, ipv6=ipv6), key=lambda ip: is_in_subnets(ip, trusted))
    path = find_path(next(iter(peers), None), own, ipv6=ipv6)
    if path is None:
        return None, ""
    try:
        if not trusted or is_in_subnets(path.other, trusted):
            return probe_ports(ports, path, outgoing=ports), ""
        vxlan = ("udp", choose_ports(context.port, trusted).vxlan)
        others = [port for port in ports if port != vxlan]
        result = probe_ports(others, path, outgoing=others)
        if peers and is_in_subnets(peers[-1], trusted) and (path := find_path(peers[-1], own, ipv6=ipv6)):
            second = probe_ports([vxlan], path, outgoing=[vxlan])
            # The device selects the firewalld zone that the fix names.
            device = result.device if result.blocked else second.device
            result = result._replace(
                device=device,
                blocked=result.blocked + second.blocked,
                blocked_outgoing=result.blocked_outgoing + second.blocked_outgoing,
            )
        return result, ""
    except HostError as error:
        return None, error.message


def _admits_neighbours(probe: PortProbe | None) -> bool:
    """Repeat a blocked probe from this host's own network, if that is private and so may hold the mesh."""
    if probe is None or not probe.blocked or not ip_address(probe.own).is_private:
        return False
    with suppress(HostError):
        path = Path(probe.device, probe.own, format_address(parse_address(probe.own) ^ 1))
        return not probe_ports([entry.port for entry in probe.blocked], path).blocked
    return False


def _find_local_path(device: str) -> Path | None:
    """Return the path from the next address on a device, such as that of a bridge's first container."""
    own = find_interface_address(device)
    return None if own is None else Path(device, own, format_address(parse_address(own) + 1))


def _probe_tunnel(context: CheckContext) -> PortProbe | None:
    ports = [("udp", choose_ports(context.port, context.clear_sources).vxlan)]
    if context.clear_sources is not None and (path := _find_local_path(TUNNEL_DEVICE)):
        with suppress(HostError):  # already reported through `probe_error`
            return probe_ports(ports, path, outgoing=ports)
    return None


def _probe_forwarding(bridge: str, own: str | None) -> PortProbe | None:
    if (inside := _find_local_path(bridge)) and (outside := find_path(None, own)):
        with suppress(HostError):  # doctor then makes no claim about forwarding
            probe = probe_forwarding(inside, outside)
            # On a busy host, the packet may only have been late. A chain that dropped it rules that out.
            is_in_doubt = any(entry.dropping_chain is None for entry in probe.blocked)
            return probe_forwarding(inside, outside) if is_in_doubt else probe
    return None


def _list_other_bridges(backend: str, known: Sequence[str]) -> list[str]:
    """Return Docker's other bridges, and a wildcard for the default names, which also covers later ones."""
    names = (name for _, name in socket.if_nameindex() if name not in known)
    return [*iptables.read_docker_bridges(backend, names), "br-+"]


def _probe_dns(context: CheckContext, other_bridges: Sequence[str]) -> Iterator[PortProbe]:
    """Probe from the gateway bridge, which may not exist yet, and from the first of the other bridges."""
    default = _find_local_path(context.settings.docker_bridge)
    if default is None or context.report is None or "DNS" not in context.report:
        return
    port = context.report["DNS"].get("SparePort", DNS_PORT)
    ports = [("udp", port), ("tcp", port)]
    gateway = _find_local_path(DOCKER_GATEWAY_BRIDGE)
    with suppress(HostError):  # already reported through `probe_error`
        result = probe_ports(ports, Path(DOCKER_GATEWAY_BRIDGE, default.own, (gateway or default).other))
        may_get_zone = gateway is None and _is_blocked_by_firewalld(result)
        if not (may_get_zone and is_used_by_docker(default.device)):
            yield result
        if path := next(filter(None, map(_find_local_path, other_bridges)), None):
            yield probe_ports(ports, path._replace(own=default.own))


def _is_blocked_by_firewalld(result: PortProbe) -> bool:
    return any(
        entry.dropping_chain is not None and entry.dropping_chain.is_firewalld for entry in result.blocked
    )
