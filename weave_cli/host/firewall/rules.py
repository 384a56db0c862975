"""Our firewall ruleset. No I/O; iptables.py applies it.

RULES is written as `iptables-save` prints it, so that comparing lines detects changes, with these extensions:

    {name}          the line appears once per value, and not at all without one; consecutive lines with the
                    same names repeat together. {name.field} is a field of the value
    ...  if name    the line appears only if the condition holds; rules and jumps depend on their chain
    -I              the jump must be the first rule, ahead of Docker's; with -A it may be anywhere
    -L              the jump must follow the operator's rules, and precede only the default policy

The same lines serve ip6tables, with IPv6 addresses. All rules are in our own chains, which makes them easy to
remove.
"""

from __future__ import annotations

import itertools
import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Any, Final, NamedTuple

from weave_cli.base.host_port import split_host_port
from weave_cli.base.names import (
    BRIDGE,
    DOCKER_BRIDGE,
    DOCKER_GATEWAY_BRIDGE,
    HTTP_ADDRESS,
    MESH_PORT,
    TUNNEL_DEVICE,
)
from weave_cli.host.firewall.placement import Position
from weave_cli.net.addresses import Cidr, Cidr6, is_ipv6, parse_any_cidr
from weave_cli.net.networks import ADMITTED_MARK
from weave_cli.net.overlays import choose_ports, list_closed_ports

DNS_PORT: Final = 53
FILTER = "filter"
MANGLE = "mangle"
NAT = "nat"
RAW = "raw"
#: Common prefixes of the interfaces through which local containers send.
_COMMON_PREFIXES: Final = ("docker", "weave", "br-")


RULES: Final = """
*filter
:WEAVE-FORWARD
-I FORWARD -j WEAVE-FORWARD
# First, because with br_netfilter all frames between bridge ports pass here, and Docker's policy is DROP.
-A WEAVE-FORWARD -i weave -o weave -j ACCEPT
# No route leads to the bridge of an isolated network, so traffic between such bridges stays in one network.
-A WEAVE-FORWARD -i weavebr-+ -o weavebr-+ -j ACCEPT
-A WEAVE-FORWARD -i weavebr-+ -j DROP
-A WEAVE-FORWARD -o weavebr-+ -j DROP
-A WEAVE-FORWARD -i weave-wg -j DROP  if tunnel
-A WEAVE-FORWARD -i weaveex-+ -j WEAVE-EXPOSED  if own
-A WEAVE-FORWARD -o weaveex-+ -j WEAVE-EXPOSED  if own
# The responses of published ports to the connections that the chain WEAVE masquerades.
-A WEAVE-FORWARD -d {unmasqueraded} -i {outer_bridge} -o weave -m conntrack --ctstate DNAT --ctdir REPLY \
-j RETURN  if unfiltered
# An exposed host routes into the network, but not for containers of isolated networks via the gateway bridge.
-A WEAVE-FORWARD -i {outer_bridge} -o weave -j DROP
# Docker does not isolate containers on the gateway bridge in IPv6 unless it manages ip6tables.
-A WEAVE-FORWARD -i docker_gwbridge -o docker_gwbridge -j DROP  if ipv6
# Repeats the rule of gateway_isolation.py, which `iptables-save` does not save.
-A WEAVE-FORWARD -i docker_gwbridge -o docker_gwbridge -m conntrack ! --ctstate DNAT -j DROP  if gateway_guard
# Masqueraded as this host, a container could otherwise inject frames into any network on other hosts.
-A WEAVE-FORWARD -i {bridge} ! -o {bridge} -j WEAVE-MESH-PORTS

# Drops what --allow-from does not admit. The rest goes on to the operator's rules.
:WEAVE-EXPOSED  if own
-A WEAVE-EXPOSED -i weaveex-+ -m conntrack --ctstate RELATED,ESTABLISHED --ctdir REPLY -j RETURN
# Local containers are never admitted, whatever their source address.
-A WEAVE-EXPOSED -i {container_side} -j DROP
-A WEAVE-EXPOSED -j MARK --set-xmark {mark}/0xffffffff  if admitted and no_mangle
-A WEAVE-EXPOSED {admitted.match}-o {admitted.device} -j RETURN
# Any router on the way to an admitted machine may report that a packet is too big.
-A WEAVE-EXPOSED -o weaveex-+ {icmp_error} -j RETURN  if admitted
-A WEAVE-EXPOSED -j DROP

# Explicit drops apply to routed traffic, as they do for Docker's bridges, but a default policy does not.
:WEAVE-ROUTED  if routes
-L FORWARD -j WEAVE-ROUTED
-A WEAVE-ROUTED -o weaveex-+ -j ACCEPT  if admitted
-A WEAVE-ROUTED -i weaveex-+ -m conntrack --ctstate RELATED,ESTABLISHED --ctdir REPLY -j ACCEPT  if admitted
-A WEAVE-ROUTED -d {exposed} -o weave -j ACCEPT
# Containers that use this host as their gateway, and the responses to them.
-A WEAVE-ROUTED -i weave ! -o weave -j ACCEPT  if exposed
-A WEAVE-ROUTED -o weave -m conntrack --ctstate RELATED,ESTABLISHED -j ACCEPT  if exposed

# All frames from other hosts pass through this chain, so it is short, and the most common match is first.
:WEAVE-INPUT
-I INPUT -j WEAVE-INPUT
-A WEAVE-INPUT -i weave-wg -p udp -m udp --dport {vxlan} -j ACCEPT  if tunnel
# With route_localnet on, another machine on the link can send packets to 127.0.0.1.
-A WEAVE-INPUT -d {api_loopback}/32 -p tcp -m tcp --dport {api_port} -m addrtype ! --src-type LOCAL \
-m conntrack ! --ctstate RELATED,ESTABLISHED -m comment --comment "weave: no outside control" -j DROP
-A WEAVE-INPUT -d {own.host} ! -i {own.device} -j WEAVE-TO-EXPOSED
-A WEAVE-INPUT -i {bridge_pattern} -j WEAVE-FROM-CONTAINERS
# Frames for link-local MAC addresses enter through the port of Docker's bridge, unless it is guarded.
-A WEAVE-INPUT -i veth+ -m pkttype --pkt-type multicast -j WEAVE-MESH-PORTS
# The kernel's sockets cannot be bound to the `--host` address. WireGuard chooses its source address by route,
# and receives responses there.
-A WEAVE-INPUT {not_mesh_address}-p udp -m udp --dport {closed_port} -m conntrack ! --ctstate ESTABLISHED \
-m comment --comment "weave: only at {mesh_address}" -j DROP
# The VXLAN device accepts frames from any sender, so with a password only trusted hosts may reach it outside
# the tunnel. This host's own address is usually trusted, and any local user can send from it.
-A WEAVE-INPUT -p udp -m udp --dport {vxlan} -m addrtype --src-type LOCAL -j DROP  if trusted
# RETURN rather than ACCEPT, so that the host's own rules still apply.
-A WEAVE-INPUT -s {trusted} -p udp -m udp --dport {vxlan} -j RETURN  if some_untrusted
-A WEAVE-INPUT -p udp -m udp --dport {vxlan} -j DROP  if some_untrusted

# Linux accepts packets for the host's address on an isolated network on any interface.
:WEAVE-TO-EXPOSED  if own
-A WEAVE-TO-EXPOSED -i lo -j RETURN
-A WEAVE-TO-EXPOSED -i {container_side} -j DROP
-A WEAVE-TO-EXPOSED {admitted.match}-d {admitted.host} -j RETURN
-A WEAVE-TO-EXPOSED -m conntrack --ctstate RELATED -j RETURN  if admitted
-A WEAVE-TO-EXPOSED -j DROP

:WEAVE-EXPOSED-DNS  if admitted
-L INPUT -j WEAVE-EXPOSED-DNS
-A WEAVE-EXPOSED-DNS {admitted.match}-d {admitted.host} ! -i weave+ -p {protocol} -m {protocol} --dport 53 \
-j ACCEPT

:WEAVE-FROM-CONTAINERS
-A WEAVE-FROM-CONTAINERS -i weaveex-+ -j WEAVE-MESH-PORTS  if own
-A WEAVE-FROM-CONTAINERS -i {bridge} -j WEAVE-MESH-PORTS
# Hosts in the tunnel reach only the VXLAN device. Isolated networks reach nothing on the host.
-A WEAVE-FROM-CONTAINERS -i weave-wg -j DROP
-A WEAVE-FROM-CONTAINERS -i weavebr-+ -j DROP
# Containers on plugin networks send outbound traffic, including DNS queries, through the gateway bridge.
-A WEAVE-FROM-CONTAINERS -i {default_bridge} -p {protocol} -m {protocol} --dport 53 -j ACCEPT  if ipv4
# The proxy also attaches containers of Docker's other networks, and weaveDNS is their only resolver.
-A WEAVE-FROM-CONTAINERS -d {dns}/32 -i {user_bridge} -p {protocol} -m {protocol} --dport 53 -j ACCEPT

# Control, sleeve and VXLAN ports. Declared after the chains that jump to it, so that it can be removed.
:WEAVE-MESH-PORTS
-A WEAVE-MESH-PORTS -p tcp -m tcp --dport {mesh_port} -j DROP
-A WEAVE-MESH-PORTS -p udp -m udp --dport {udp_port} -j DROP

# Trust is based on the source address. In IPv6, unlike IPv4, any user can send from any address
# (IP_FREEBIND).
:WEAVE-OUTPUT  if ipv6 and password
-I OUTPUT -j WEAVE-OUTPUT
-A WEAVE-OUTPUT -p udp -m udp --dport {udp_port} -m owner --socket-exists ! --uid-owner 0 \
-m addrtype ! --src-type LOCAL -j DROP

# Neighbouring hosts can also send packets to the address of Docker's bridge.
:WEAVE-DNS-GUARD  if dns
-A INPUT -j WEAVE-DNS-GUARD
-A WEAVE-DNS-GUARD ! -d {dns}/32 -j RETURN
-A WEAVE-DNS-GUARD -i lo -j RETURN
-A WEAVE-DNS-GUARD -i {bridge} -j RETURN
-A WEAVE-DNS-GUARD -i br-+ -j RETURN
-A WEAVE-DNS-GUARD -p {protocol} -m {protocol} --dport 53 -j DROP

*mangle
# The tc filters of the host's interface on an isolated network drop routed packets without the mark. It is
# set after the filter table, where VPNs and the operator use marks of their own.
:WEAVE-MARK  if own and mangle
-L POSTROUTING -j WEAVE-MARK
-A WEAVE-MARK ! -o weaveex-+ -j RETURN
-A WEAVE-MARK {admitted.match}-o {admitted.device} -j MARK --set-xmark {mark}/0xffffffff
-A WEAVE-MARK {icmp_error} -j MARK --set-xmark {mark}/0xffffffff  if admitted
# To those filters, the host's own packets look routed if a program has chosen their TTL.
-A WEAVE-MARK -m addrtype --src-type LOCAL -j MARK --set-xmark {mark}/0xffffffff

# POSTROUTING does not see where a packet came from, and the filter table may be flushed on its own.
:WEAVE-MARK-GUARD  if own and mangle
-I FORWARD -j WEAVE-MARK-GUARD
-A WEAVE-MARK-GUARD ! -o weaveex-+ -j RETURN
-A WEAVE-MARK-GUARD -i {container_side} -j DROP
-A WEAVE-MARK-GUARD -m addrtype --src-type LOCAL -j DROP

*nat
# Docker inserts a rule at the top for each network that it creates, but those match other packets.
:WEAVE  if translates
-A POSTROUTING -j WEAVE
# A container responds to its neighbour over the bridge, where only br_netfilter could undo a DNAT. So the
# neighbour's connection must appear to come from this host, also if it goes to a published port.
-A WEAVE -s {exposed} -d {exposed} -o weave -m conntrack --ctstate DNAT -j MASQUERADE  if unfiltered
-A WEAVE -s {unmasqueraded} -o {outer_bridge} -m conntrack --ctstate DNAT -m addrtype ! --src-type LOCAL \
-j MASQUERADE  if unfiltered
-A WEAVE -o weave -j ACCEPT  if joined
# Containers have no route back to admitted machines, or to the host's other addresses.
-A WEAVE -o weaveex-+ -m mark --mark {mark} -j MASQUERADE  if own
# Bridged traffic is not translated. On a bridge without an address, MASQUERADE would even drop it.
-A WEAVE -m physdev --physdev-is-bridged -j RETURN  if masqueraded and br_netfilter
-A WEAVE -s {masqueraded} -d {multicast} -j RETURN
-A WEAVE ! -s {masqueraded} -d {masqueraded} -j MASQUERADE
-A WEAVE -s {masqueraded} ! -d {masqueraded} -j MASQUERADE

# Only for traffic from containers: for the host and others, that address may belong to another machine.
:WEAVE-DNS  if moved_dns
-A PREROUTING -j WEAVE-DNS
-A WEAVE-DNS -d {former_dns}/32 -i {asking_bridge} -p {protocol} -m {protocol} --dport 53 \
-j DNAT --to-destination {moved_dns}

# Hosts with trusted subnets use a different VXLAN port than those without, and each sends to its own port.
:WEAVE-TUNNEL  if tunnel
-A PREROUTING -j WEAVE-TUNNEL
-A WEAVE-TUNNEL -i weave-wg -p udp -m udp --dport {other_vxlan} -j REDIRECT --to-ports {vxlan}

*raw
# Connection tracking costs a tenth of the throughput between containers, and leaves stale entries on hosts
# that a container has left. Only a host that translates addresses needs it.
:WEAVE-NOTRACK  if tracks_frames
-A PREROUTING -j WEAVE-NOTRACK
-A WEAVE-NOTRACK -i weavebr-+ -j CT --notrack  if br_netfilter
# The operator may have given the bridge an address, and responses to this host must be tracked.
-A WEAVE-NOTRACK -i weave -m addrtype ! --dst-type LOCAL -j CT --notrack  if br_netfilter and bridges_only
# Packets to the other port are redirected in WEAVE-TUNNEL, which requires tracking.
-A WEAVE-NOTRACK -i weave-wg -p udp -m udp --dport {vxlan} -j CT --notrack  if tunnel

:WEAVE-NOTRACK-OUT  if tunnel
-A OUTPUT -j WEAVE-NOTRACK-OUT
# Any user can bind a socket to the tunnel's address. For the ports, see devices/vxlan.py.
-A WEAVE-NOTRACK-OUT -o weave-wg -p udp -m udp --sport 1024:65535 \
-m owner --socket-exists ! --uid-owner 0 -j DROP
-A WEAVE-NOTRACK-OUT -o weave-wg -j CT --notrack
# Frames for the tunnel leave through it or not at all, even if another program's routing rule comes first.
-A WEAVE-NOTRACK-OUT -d 240.0.0.0/4 ! -o weave-wg -p udp -m udp --dport {vxlan} -j DROP
"""


class Exposure(NamedTuple):
    """An address of the host itself on the network (`weave expose`).

    `masquerades` means that traffic between its subnet and others appears to come from this host.
    """

    cidr: Cidr
    masquerades: bool = True

    @property
    def subnet(self) -> Cidr:
        return self.cidr.subnet


class IsolatedExposure(NamedTuple):
    """An address of the host on an isolated network, and the subnets that it routes into that network."""

    device: str
    cidr: Cidr
    allow_from: tuple[Cidr, ...]

    @property
    def host(self) -> Cidr:
        return type(self.cidr)(self.cidr.address, self.cidr.BITS)


class _Admission(NamedTuple):
    match: str
    """The option that matches the source. iptables omits it for any source."""
    device: str
    host: Cidr


@dataclass(frozen=True, slots=True, kw_only=True)
class FirewallFacts:
    """The inputs of the ruleset. `control_address` is the HTTP API's `address:port`."""

    mesh_port: int = MESH_PORT
    mesh_address: str | None = None
    """The value of `--host`; None for all addresses."""
    docker_bridge: str = DOCKER_BRIDGE
    control_address: str = HTTP_ADDRESS
    exposures: tuple[Exposure, ...] = ()
    isolated_exposures: tuple[IsolatedExposure, ...] = ()
    is_joined: bool = False
    """Whether another bridge is attached (`weave attach-bridge`).

    Traffic into ours is then not translated.
    """
    has_br_netfilter: bool = True
    """Whether that module is loaded, so that iptables may also see frames between bridge ports."""
    filters_bridges: bool = True
    """Whether iptables does see them on all bridges, in the address family of the rules."""
    guards_gateway: bool = False
    """Whether iptables may drop all packets that it sees between two containers on docker_gwbridge."""
    has_mangle: bool = True
    """Whether iptables can use that table. It cannot if nft has created one of the same name."""
    docker_bridges: tuple[str, ...] = ()
    """The current bridges of all Docker networks."""
    dns_listen_address: str = ""
    """The address of Docker's bridge, where weaveDNS serves containers and this host."""
    dns_address: str = ""
    """Where weaveDNS listens, if it has moved from another address."""
    former_dns_addresses: tuple[str, ...] = ()
    """Previous addresses of weaveDNS, which containers may still use."""
    clear_sources: tuple[Cidr, ...] | None = None
    """The subnets from which unencrypted frames are accepted; None for all."""


class Chain(NamedTuple):
    """One of our chains, the built-in chain that jumps to it, and its rules without `-A CHAIN`.

    `entered_from` is None if only our own chains jump to it. `position` is that of the jump.
    """

    name: str
    entered_from: str | None
    rules: tuple[str, ...]
    table: str = FILTER
    position: Position = Position.FIRST


def _values(facts: FirewallFacts, *, ipv6: bool) -> dict[str, Any]:
    """Return the values of the names in RULES: lists for placeholders, and conditions."""
    default_bridges = (facts.docker_bridge, DOCKER_GATEWAY_BRIDGE)
    bridges = (*default_bridges, BRIDGE, *facts.docker_bridges)
    if ipv6:  # the kernel drops outside packets to ::1, and the guarded address of weaveDNS is IPv4
        facts = replace(
            facts, control_address="", dns_listen_address="", dns_address="", former_dns_addresses=()
        )
    address, port = split_host_port(facts.control_address)
    has_password = facts.clear_sources is not None
    trusted = [subnet for subnet in facts.clear_sources or () if isinstance(subnet, Cidr6) == ipv6]
    exposures = [exposure for exposure in facts.exposures if isinstance(exposure.cidr, Cidr6) == ipv6]
    vxlan = choose_ports(facts.mesh_port, facts.clear_sources).vxlan
    own = (facts.mesh_address or "::").partition("%")[0]
    isolated = [each for each in facts.isolated_exposures if isinstance(each.cidr, Cidr6) == ipv6]
    admitted = [
        _Admission(f"-s {source} " if source.prefix_len else "", exposure.device, exposure.host)
        for exposure in isolated
        for source in exposure.allow_from
        if isinstance(source, Cidr6) == ipv6
    ]
    return {
        "own": isolated,
        "admitted": admitted,
        "routes": admitted or exposures,
        "icmp_error": ["-m conntrack --ctstate RELATED -m conntrack --ctstate SNAT"],
        "mangle": facts.has_mangle,
        "no_mangle": not facts.has_mangle,
        "mark": [hex(ADMITTED_MARK)],
        "container_side": ("weave+", "veth+", *(name for name in bridges if name != BRIDGE)),
        "bridge": bridges,
        "bridge_pattern": [_pattern(name) for name in bridges],
        "default_bridge": default_bridges,
        "outer_bridge": [name for name in default_bridges if name != BRIDGE],
        "user_bridge": [name for name in facts.docker_bridges if name not in default_bridges],
        "asking_bridge": (*default_bridges, "br-+", BRIDGE),  # BRIDGE is for `dockerd --bridge=weave`
        "protocol": ("udp", "tcp"),
        "mesh_port": [facts.mesh_port],
        "udp_port": [facts.mesh_port, facts.mesh_port + 1],
        "mesh_address": [own],
        "not_mesh_address": [f"! -d {own}/{128 if ipv6 else 32} " if is_ipv6(own) == ipv6 else ""],
        "closed_port": list_closed_ports(facts.mesh_port, facts.clear_sources, own, ipv6=ipv6),
        "vxlan": [vxlan],
        "other_vxlan": {facts.mesh_port + 1, facts.mesh_port + 2} - {vxlan},
        "api_loopback": [address] if address.startswith("127.") else [],
        "api_port": [port],
        "dns": facts.dns_listen_address.split(),
        "moved_dns": facts.dns_address.split(),
        "former_dns": facts.former_dns_addresses,
        "exposed": [exposure.subnet for exposure in exposures],
        "masqueraded": [exposure.subnet for exposure in exposures if exposure.masquerades],
        "unmasqueraded": [exposure.subnet for exposure in exposures if not exposure.masquerades],
        "unfiltered": not facts.filters_bridges,
        "gateway_guard": facts.guards_gateway and not ipv6,
        "trusted": trusted,
        "ipv4": not ipv6,
        "ipv6": ipv6,
        "password": has_password,
        "multicast": ["ff00::/8" if ipv6 else "224.0.0.0/4"],
        "translates": not ipv6 or exposures or isolated,
        "tunnel": has_password and not ipv6,  # the tunnel carries only IPv4
        "some_untrusted": has_password and all(subnet.prefix_len for subnet in trusted),
        "joined": facts.is_joined,
        "bridges_only": not exposures and not facts.is_joined,
        "br_netfilter": facts.has_br_netfilter,
        "tracks_frames": facts.has_br_netfilter or (has_password and not ipv6),
    }


def _pattern(bridge: str) -> str:
    """Return a wildcard that matches the bridge. `weave+` also covers the tunnel and isolated networks."""
    return next((f"{prefix}+" for prefix in _COMMON_PREFIXES if bridge.startswith(prefix)), bridge)


def _expand(values: Mapping[str, Any]) -> Iterator[str]:
    """Yield the lines of RULES for these values."""
    written = (line.partition("  if ") for line in RULES.splitlines() if line and line[0] != "#")
    lines = (line for line, _, needs in written if not needs or all(values[n] for n in needs.split(" and ")))
    for names, group in itertools.groupby(lines, lambda line: dict.fromkeys(re.findall(r"{(\w+)", line))):
        for *chosen, line in itertools.product(*(dict.fromkeys(values[name]) for name in names), group):
            yield line.format_map(dict(zip(names, chosen, strict=True)))


def wanted_chains(facts: FirewallFacts, *, ipv6: bool = False) -> tuple[Chain, ...]:
    """Return the chains that this host needs."""
    chains: dict[str, Chain] = {}
    table = FILTER
    for line in _expand(_values(facts, ipv6=ipv6)):
        if line[0] == "*":
            table = line[1:]
        elif line[0] == ":":
            chains[line[1:]] = Chain(line[1:], None, (), table)
        else:
            verb, name, rule = line.split(" ", 2)
            if chain := chains.get(name):
                chains[name] = chain._replace(rules=(*chain.rules, rule))
            elif chain := chains.get(rule.removeprefix("-j ")):
                chains[chain.name] = chain._replace(entered_from=name, position=Position(verb))
    return tuple(chains.values())


def removable_chains() -> tuple[Chain, ...]:
    """Return every chain that we may have created. Their rules are irrelevant."""
    exposures = (IsolatedExposure("any", Cidr(0, 0), (Cidr(0, 0),)),)
    facts = FirewallFacts(
        dns_address="any", dns_listen_address="any", clear_sources=(), isolated_exposures=exposures
    )
    both = (*wanted_chains(facts), *wanted_chains(facts, ipv6=True))
    return tuple({chain.name: chain for chain in both}.values())


def with_router_facts(
    facts: FirewallFacts, listing: Sequence[str], listing6: Sequence[str] = ()
) -> FirewallFacts:
    """Recover the router's settings from the rules that it left, so that commands keep its guards in place.

    `listing` and `listing6` are the output of `iptables -S` and `ip6tables -S`.
    """

    def find(pattern: str, lines: Sequence[str] = listing) -> list[str]:
        return [match[1] for line in lines if (match := re.fullmatch(f"-A {pattern}", line))]

    for port in find(r"WEAVE-MESH-PORTS -p tcp -m tcp --dport (\d+) -j DROP"):
        facts = replace(facts, mesh_port=int(port))
    for address in find(r'WEAVE-INPUT .* "weave: only at (\S+)" -j DROP', (*listing, *listing6)):
        facts = replace(facts, mesh_address=address)
    for address in find(r"WEAVE-DNS-GUARD ! -d (\S+)/32 -j RETURN"):
        facts = replace(facts, dns_listen_address=address)
    facts = replace(facts, isolated_exposures=_read_isolated_exposures((*listing, *listing6)))
    if not find(rf"WEAVE-INPUT -i ({TUNNEL_DEVICE}) .* -j ACCEPT"):  # no password
        return facts
    trusted: list[Cidr] = []
    for lines, any_source in ((listing, Cidr(0, 0)), (listing6, Cidr6(0, 0))):
        trusted += map(parse_any_cidr, find(r"WEAVE-INPUT -s (\S+) .* -j RETURN", lines))
        trusts_some = find(r"WEAVE-INPUT -p udp .* --src-type (LOCAL) -j DROP", lines)
        if trusts_some and not find(r"WEAVE-INPUT -p udp -m udp --dport (\d+) -j DROP", lines):
            trusted.append(any_source)
    return replace(facts, clear_sources=tuple(trusted))


def _read_isolated_exposures(listing: Sequence[str]) -> tuple[IsolatedExposure, ...]:
    """Recover the exposures on isolated networks from the output of `iptables -S`."""
    text = "\n".join(listing)
    exposures = []
    for host, device in re.findall(r"-A WEAVE-INPUT -d (\S+) ! -i (\S+) -j WEAVE-TO-EXPOSED", text):
        cidr = parse_any_cidr(host)
        sources = re.findall(rf"-A WEAVE-TO-EXPOSED (?:-s (\S+) )?-d {re.escape(host)} -j RETURN", text)
        allow_from = tuple(parse_any_cidr(source) if source else type(cidr)(0, 0) for source in sources)
        exposures.append(IsolatedExposure(device, cidr, allow_from))
    return tuple(exposures)


def has_gateway_guard(listing: Sequence[str]) -> bool:
    """Whether the output of `iptables -S` has the rule that `guards_gateway` adds."""
    start = f"-A WEAVE-FORWARD -i {DOCKER_GATEWAY_BRIDGE} -o {DOCKER_GATEWAY_BRIDGE} "
    return any(line.startswith(start) for line in listing)


def masquerades_dnat(nat_listing: Sequence[str]) -> bool:
    """Whether the output of `iptables -t nat -S` has the rules for a host that does not filter bridges."""
    return any(line.startswith("-A WEAVE ") and "--ctstate DNAT" in line for line in nat_listing)


def is_masqueraded(subnet: Cidr, nat_listing: Sequence[str]) -> bool:
    """Whether the subnet is masqueraded. `nat_listing` is the output of `iptables -t nat -S`."""
    return f"-A WEAVE -s {subnet} ! -d {subnet} -j MASQUERADE" in nat_listing
