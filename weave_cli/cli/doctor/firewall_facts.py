"""The firewall of this host: its rules, and what they let through, which is tried."""

from __future__ import annotations

import re
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import replace

from weave_cli.attach.bridge import firewall_facts
from weave_cli.base.errors import DockerError, HostError
from weave_cli.base.names import DEFAULT_RANGE, DOCKER_GATEWAY_BRIDGE, GLOBAL_DRIVER, MESH_DRIVER
from weave_cli.cli.doctor.checks.firewall import FirewallState
from weave_cli.cli.doctor.context import Circumstances
from weave_cli.host.devices.bridge import read_bridge, read_exposures
from weave_cli.host.firewall import iptables
from weave_cli.host.firewall.firewalld import drops_bridged_ipv6, find_zone
from weave_cli.host.firewall.nftables import list_docker_bridges
from weave_cli.host.firewall.probe_results import Port, PortTrial
from weave_cli.host.firewall.probes import Path, find_path, try_bridge, try_ports
from weave_cli.host.firewall.rules import DNS_PORT, with_router_facts
from weave_cli.host.netlink.interfaces import find_interface_address
from weave_cli.net.addresses import (
    Cidr,
    format_address,
    is_in_subnets,
    parse_address,
    parse_cidr,
    split_host_port,
)
from weave_cli.net.kernel_ports import choose_ports, list_kernel_ports
from weave_cli.router_api.report.report_states import is_ourself
from weave_cli.router_api.report.reports import Report


def read_firewall(around: Circumstances) -> FirewallState:
    backend = iptables.find_backend()
    listing = tuple(iptables.list_rules(backend))
    # As the router that runs was told, as far as it tells.
    wanted = replace(
        firewall_facts(around.settings, read_exposures()),
        mesh_port=around.port,
        clear_sources=around.clear_sources,
        dns_listens=find_guarded_address(around.report, listing),
    )
    listing6 = tuple(iptables.list_rules(iptables.for_ipv6(backend)))
    if not around.router_runs:
        wanted = with_router_facts(wanted, listing, listing6)
    port = around.port
    kernel_ports = (("udp", each) for each in list_kernel_ports(port, around.clear_sources))
    # Our own rules close the VXLAN port to strangers, and without the router no trusted peer is known.
    is_guarded = not around.router_runs and wanted.clear_sources
    ports = (("tcp", port), ("udp", port), *(() if is_guarded else kernel_ports))
    has_bridge = read_bridge() is not None
    port_trial, untried = _try_ports(around, ports, ipv6=False)
    state = FirewallState(
        backend=backend,
        docker_backends=tuple(iptables.find_docker_backends()),
        docker_in_nftables=bool(list_docker_bridges()),
        repairs=tuple(iptables.find_repairs(wanted, backend)),
        listing=listing,
        ports=ports,
        router_runs=around.router_runs,
        has_bridge=has_bridge,
        bridge_trial=try_bridge(_read_subnet(around)) if has_bridge else None,
        port_trial=port_trial,
        untried=untried,
        dns_trial=_try_dns(around),
        docker_bridges=(around.settings.docker_bridge, DOCKER_GATEWAY_BRIDGE),
        zone=_find_blocking_zone(port_trial),
        drops_bridged_ipv6=_has_ipv6_networks(around) and drops_bridged_ipv6(),
    )
    uses_ipv6 = (port_trial is None and not untried) or bool(_list_peers(around, ipv6=True))
    port_trial, untried = _try_ports(around, ports, ipv6=True)
    if port_trial is None and not untried:
        return state
    ipv6 = replace(
        state,
        backend=iptables.for_ipv6(backend),
        repairs=tuple(iptables.find_repairs(wanted, backend, ipv6=True)),
        listing=listing6,
        port_trial=port_trial,
        untried=untried,
        zone=_find_blocking_zone(port_trial),
    )
    return replace(state, ipv6=ipv6, uses_ipv6=uses_ipv6)


def _has_ipv6_networks(around: Circumstances) -> bool:
    if around.client is None:
        return False
    from weave_cli.engine.attachments import list_driver_networks

    with suppress(DockerError):
        networks = list_driver_networks(around.client)
        return any(one.subnet6 and one.driver in (MESH_DRIVER, GLOBAL_DRIVER) for one in networks)
    return False


def _find_blocking_zone(trial: PortTrial | None) -> str:
    return find_zone(trial.device) if trial and _is_blocked_by_firewalld(trial) else ""


def _list_peers(around: Circumstances, *, ipv6: bool) -> list[str]:
    """Addresses of hosts that we are, or shall be, connected to."""
    found = (
        split_host_port(entry["Address"])[0] for entry in around.connections if not is_ourself(entry["Info"])
    )
    return [ip for ip in found if re.fullmatch("[0-9a-f]*:[0-9a-f:]*" if ipv6 else "[0-9.]+", ip)]


def find_guarded_address(report: Report | None, listing: Sequence[str]) -> str:
    """Where weaveDNS listens, if it is on Docker's bridge: the router then has rules for it, else none."""
    if report is None or "DNS" not in report or "-N WEAVE-DNS-GUARD" not in listing:
        return ""
    return report["DNS"]["Address"].rpartition(":")[0]


def _try_ports(around: Circumstances, ports: Sequence[Port], *, ipv6: bool) -> tuple[PortTrial | None, str]:
    """The trial, or why there is none.

    With trusted subnets our own rules close the VXLAN port to all other hosts. It is probed only from a
    trusted address, and the remaining ports from an untrusted peer if there is one.
    """
    trusted = around.clear_sources or ()
    peers = sorted(_list_peers(around, ipv6=ipv6), key=lambda ip: is_in_subnets(ip, trusted))
    path = find_path(next(iter(peers), None), ipv6=ipv6)
    if path is None:
        return None, ""
    try:
        if not trusted or is_in_subnets(path.other, trusted):
            return try_ports(ports, path), ""
        vxlan = ("udp", choose_ports(around.port, trusted).vxlan)
        trial = try_ports([port for port in ports if port != vxlan], path)
        if peers and is_in_subnets(peers[-1], trusted) and (path := find_path(peers[-1], ipv6=ipv6)):
            second = try_ports([vxlan], path)
            # The device selects the firewalld zone that the fix names.
            device = trial.device if trial.blocked else second.device
            trial = trial._replace(device=device, blocked=trial.blocked + second.blocked)
        return trial, ""
    except HostError as error:
        return None, error.message


def _try_dns(around: Circumstances) -> PortTrial | None:
    """As a container of the plugin's networks asks, from its gateway bridge, which may be still to come."""
    own = find_interface_address(around.settings.docker_bridge)
    if own is None or around.report is None or "DNS" not in around.report:
        return None
    gateway = find_interface_address(DOCKER_GATEWAY_BRIDGE)
    with suppress(HostError):  # which `untried` tells already
        path = Path(DOCKER_GATEWAY_BRIDGE, own, format_address(parse_address(gateway or own) + 1))
        trial = try_ports([("udp", DNS_PORT)], path)
        # Docker puts the bridge into its zone of firewalld when it creates it.
        return None if gateway is None and _is_blocked_by_firewalld(trial) else trial
    return None


def _is_blocked_by_firewalld(trial: PortTrial) -> bool:
    return any(one.dropper is not None and one.dropper.is_firewalld for one in trial.blocked)


def _read_subnet(around: Circumstances) -> Cidr:
    """Where containers have their addresses."""
    if around.report is None or "IPAM" not in around.report:
        return parse_cidr(DEFAULT_RANGE)
    return parse_cidr(around.report["IPAM"]["DefaultSubnet"])
