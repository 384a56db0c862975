"""Derives the value of each name in the ruleset from the facts, for one address family. No I/O."""

from __future__ import annotations

from dataclasses import replace
from typing import Final, NamedTuple

from weave_cli.base.constants import BRIDGE, DNS_PORT, DOCKER_GATEWAY_BRIDGE, SPARE_DNS_PORT
from weave_cli.base.host_port import split_host_port
from weave_cli.host.firewall.facts import FirewallFacts, IsolatedExposure
from weave_cli.net.addresses import Cidr, Cidr6, format_address, is_ipv6
from weave_cli.net.networks import ADMITTED_MARK
from weave_cli.net.overlays import TUNNEL_SUBNET, choose_ports, list_closed_ports, list_guarded_udp_ports

#: Common prefixes of the interfaces through which local containers send.
_COMMON_PREFIXES: Final = ("docker", "weave", "br-")


def list_values(facts: FirewallFacts, *, ipv6: bool) -> dict[str, object]:
    """Return the attributes of the classes below, by name. Raises TypeError if two of them share a name."""
    if ipv6:  # the kernel drops outside packets to ::1, and the guarded address of weaveDNS is IPv4
        facts = replace(
            facts,
            control_address="",
            dns_listen_address="",
            dns_address="",
            former_dns_addresses=(),
            uses_spare_dns_port=False,
            spare_dns_addresses=(),
        )
    return dict(
        **vars(_Bridges(facts, ipv6)),
        **vars(_Ports(facts, ipv6)),
        **vars(_Exposures(facts, ipv6)),
        **vars(_Strays(facts, ipv6)),
    )


class _Bridges:
    """The interfaces through which containers send, and whether iptables sees the frames in bridges."""

    def __init__(self, facts: FirewallFacts, ipv6: bool) -> None:
        defaults = [facts.docker_bridge, DOCKER_GATEWAY_BRIDGE]
        self.default_bridge: list[str] = defaults
        self.bridge: list[str] = [*defaults, BRIDGE, *facts.docker_bridges]
        self.bridge_pattern: list[str] = [_choose_pattern(name) for name in self.bridge]
        self.outer_bridge: list[str] = [name for name in defaults if name != BRIDGE]  # Docker's, not ours
        self.user_bridge: list[str] = [name for name in facts.docker_bridges if name not in defaults]
        # After a flush, or with `--iptables=false`, Docker's bridges lack the rules that identify them.
        knows_bridges = facts.docker_bridge in facts.docker_bridges
        self.foreign_bridge: list[str] = list(facts.foreign_bridges) if knows_bridges else []
        self.dns_client_bridge: list[str] = [*defaults, "br-+", BRIDGE]  # for `dockerd --bridge=weave` too
        others = [name for name in self.bridge if name != BRIDGE]
        self.container_side: list[str] = ["weave+", "veth+", *others]
        self.has_attached_bridge: bool = facts.has_attached_bridge
        self.no_bridge_filter: bool = not facts.filters_bridges
        self.gateway_guard: bool = facts.guards_gateway and not ipv6
        self.br_netfilter: bool = facts.has_br_netfilter


class _Ports:
    """Where the router and weaveDNS listen, and which hosts may send unencrypted frames."""

    def __init__(self, facts: FirewallFacts, ipv6: bool) -> None:
        self.ipv4: bool = not ipv6
        self.ipv6: bool = ipv6
        self.protocol: list[str] = ["udp", "tcp"]
        self.dns: list[str] = facts.dns_listen_address.split()
        suffix = f":{SPARE_DNS_PORT}" if facts.uses_spare_dns_port else ""
        self.moved_dns: list[str] = [address + suffix for address in facts.dns_address.split()]
        self.dns_port: list[int] = [DNS_PORT, SPARE_DNS_PORT] if facts.uses_spare_dns_port else [DNS_PORT]
        self.spare_dns: list[str] = list(facts.spare_dns_addresses)
        self.spare_dns_port: int = SPARE_DNS_PORT
        self.former_dns: list[str] = list(facts.former_dns_addresses)

        api_host, api_port = split_host_port(facts.control_address)
        self.api_loopback: list[str] = [api_host] if api_host.startswith("127.") else []
        self.api_port: str = api_port

        port = facts.mesh_port
        self.mesh_port: int = port
        self.udp_port: list[int] = list(list_guarded_udp_ports(port))
        self.vxlan_port: int = choose_ports(port, facts.clear_sources).vxlan
        self.other_vxlan_port: int = port + 2 if self.vxlan_port == port + 1 else port + 1

        host = (facts.mesh_address or "::").partition("%")[0]
        self.mesh_address: str = host
        self.not_mesh_address: str = f"! -d {host}/{128 if ipv6 else 32} " if is_ipv6(host) == ipv6 else ""
        self.closed_port: list[int] = list(list_closed_ports(port, facts.clear_sources, host, ipv6=ipv6))

        self.password: bool = facts.clear_sources is not None
        self.tunnel: bool = self.password and not ipv6  # the tunnel carries only IPv4
        self.tunnel_subnet: Cidr = TUNNEL_SUBNET
        self.needs_notrack: bool = facts.has_br_netfilter or self.tunnel
        trusted = [cidr for cidr in facts.clear_sources or () if _is_in_family(cidr, ipv6)]
        self.trusted: list[str] = [_format_subnet(cidr) for cidr in trusted]
        self.some_untrusted: bool = self.password and all(subnet.prefix_len for subnet in trusted)

        self.frame_port: list[int] = [self.vxlan_port, port]
        self.peer_source: list[str] = [
            _match("-s", cidr) for cidr in facts.peer_sources if _is_in_family(cidr, ipv6)
        ]
        self.sender: list[_Sender] = [
            _Sender(f"{ip}/{128 if ipv6 else 32}", source_port)
            for ip, source_port in facts.sleeve_senders
            if is_ipv6(ip) == ipv6
        ]


class _Sender(NamedTuple):
    host: str
    port: int


class _Admission(NamedTuple):
    match: str
    device: str
    host: Cidr


class _Exposures:
    """The host's own addresses: `exposed` on the bridge `weave`, and `own_interface` on isolated networks."""

    def __init__(self, facts: FirewallFacts, ipv6: bool) -> None:
        entries = [entry for entry in facts.exposures if _is_in_family(entry.cidr, ipv6)]
        self.exposed: list[Cidr] = [entry.subnet for entry in entries]
        self.masqueraded: list[Cidr] = [entry.subnet for entry in entries if entry.masquerades]
        self.unmasqueraded: list[Cidr] = [entry.subnet for entry in entries if not entry.masquerades]
        self.exposed_host: list[Cidr] = [entry.host for entry in entries]
        self.automatic_admission: list[str] = [
            f"{_match('-s', source)}-d {entry.subnet}"
            for entry in entries
            for source in entry.allow_from
            if _is_in_family(source, ipv6)
        ]
        self.multicast: str = "ff00::/8" if ipv6 else "224.0.0.0/4"

        self.own_interface: list[IsolatedExposure] = [
            exposure for exposure in facts.isolated_exposures if _is_in_family(exposure.cidr, ipv6)
        ]
        self.admitted: list[_Admission] = [
            _Admission(_match("-s", source), exposure.device, exposure.host)
            for exposure in self.own_interface
            for source in exposure.allow_from
            if _is_in_family(source, ipv6)
        ]
        # ICMP errors are RELATED to a connection, and admitted connections are masqueraded (SNAT).
        self.icmp_error: str = "-m conntrack --ctstate RELATED -m conntrack --ctstate SNAT"
        self.mark: str = hex(ADMITTED_MARK)
        self.mangle: bool = facts.has_mangle
        self.no_mangle: bool = not facts.has_mangle

        self.routes: bool = bool(self.exposed or self.admitted)
        self.translates: bool = not ipv6 or bool(self.exposed or self.own_interface)
        self.needs_no_nat: bool = not self.exposed and not facts.has_attached_bridge


class _Strays:
    """The subnets whose packets must not leave by the default route, and the exceptions."""

    def __init__(self, facts: FirewallFacts, ipv6: bool) -> None:
        subnets = facts.list_overlay_subnets(ipv6=ipv6)
        # Other packets pass one rule, however many networks there are.
        self.to_overlay: list[str] = [_match("-d", _find_supernet(subnets))] if subnets else []
        self.network_subnet: list[Cidr] = [cidr for cidr in facts.network_subnets if cidr in subnets]
        self.routed: list[str] = [_format_subnet(cidr) for cidr in facts.routed if _is_in_family(cidr, ipv6)]
        # Docker's new bridges work without the router, unless an uplink may have such a name.
        self.inner_device: list[str] = [
            "weave+",
            "lo",
            "docker+",
            *([] if facts.foreign_bridges else ["br-+"]),
        ]
        self.not_bridged: str = "-m physdev ! --physdev-is-bridged " if facts.has_br_netfilter else ""
        error = "icmp6-no-route" if ipv6 else "icmp-net-unreachable"
        self.no_route: str = f"REJECT --reject-with {error}" if facts.has_reject else "DROP"
        self.filters_output: bool = bool(subnets) or (ipv6 and facts.clear_sources is not None)
        self.never: bool = False


def _find_supernet(subnets: list[Cidr]) -> Cidr:
    """Return the smallest subnet that contains all of these."""
    first = min(subnet.network.start for subnet in subnets)
    last = max(subnet.network.end for subnet in subnets) - 1
    return type(subnets[0])(first, subnets[0].BITS - (first ^ last).bit_length()).subnet


def _match(option: str, subnet: Cidr) -> str:
    """Return `-s` or `-d` with the subnet and a space. iptables omits a subnet that matches any address."""
    return f"{option} {_format_subnet(subnet)} " if subnet.prefix_len else ""


def _is_in_family(cidr: Cidr, ipv6: bool) -> bool:
    return isinstance(cidr, Cidr6) == ipv6


def _format_subnet(cidr: Cidr) -> str:
    """Format it as iptables does: `::ffff:10.0.0.0/104`, where Python may write `::ffff:a00:0/104`."""
    upper, lower = divmod(cidr.subnet.address, 1 << 32)
    if upper == 0xFFFF:
        return f"::ffff:{format_address(lower)}/{cidr.prefix_len}"
    if isinstance(cidr, Cidr6) and upper == 0 and lower > 0xFFFF:
        return f"::{format_address(lower)}/{cidr.prefix_len}"
    return str(cidr.subnet)


def _choose_pattern(bridge: str) -> str:
    """Return a wildcard that matches the bridge. `weave+` also covers the tunnel and isolated networks."""
    return next((f"{prefix}+" for prefix in _COMMON_PREFIXES if bridge.startswith(prefix)), bridge)
