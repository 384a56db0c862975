"""Our firewall rules as values, and the way from the rules that are there to the ones wanted. Pure.

All our rules stand in chains of our own; each is entered by one jump from a built-in chain, in the filter its
first rule, so that our rules speak before Docker's, or from other chains of ours. So a reset has little to
find. Rules are written exactly as `iptables -S` prints them back: equality of lines tells of a change.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from typing import Final

from weave_cli.addresses import Cidr, parse_cidr
from weave_cli.contracts.isolated_networks import BRIDGE_PREFIX
from weave_cli.contracts.kernel_ports import choose_ports
from weave_cli.contracts.overlays import TUNNEL_SUBNET
from weave_cli.names import (
    BRIDGE,
    DOCKER_BRIDGE,
    DOCKER_GATEWAY_BRIDGE,
    HTTP_ADDRESS,
    MESH_PORT,
    TUNNEL_DEVICE,
)

DNS_PORT: Final = 53

FILTER: Final = "filter"
NAT: Final = "nat"
RAW: Final = "raw"

_MULTICAST: Final = "224.0.0.0/4"
#: Of Docker's networks that users made.
_USER_BRIDGES: Final = "br-+"
_MESH_PORTS: Final = "WEAVE-MESH-PORTS"
_FROM_CONTAINERS: Final = "WEAVE-FROM-CONTAINERS"
#: Of the interfaces that containers of this host speak through.
_COMMON_PREFIXES: Final = ("docker", "weave", "br-")
_UNTRACKED_TUNNEL: Final = f"-o {TUNNEL_DEVICE} -j CT --notrack"
#: Any user can bind a socket to the tunnel's address. For the ports, see vxlan.py.
_FORGED_FOR_TUNNEL: Final = (
    f"-o {TUNNEL_DEVICE} -p udp -m udp --sport 1024:65535 -m owner --socket-exists ! --uid-owner 0 -j DROP"
)
_BRIDGED_RETURN: Final = "-m physdev --physdev-is-bridged -j RETURN"


@dataclass(frozen=True, slots=True)
class Exposure:
    """An address that the host itself has on the network (`weave expose`).

    masquerades: what passes between that subnet and others goes as from this host.
    """

    cidr: Cidr
    masquerades: bool = True

    @property
    def subnet(self) -> Cidr:
        return Cidr(self.cidr.network.start, self.cidr.prefix_len)


@dataclass(frozen=True, slots=True, kw_only=True)
class FirewallFacts:
    """What the rules depend on; `control_address` is the HTTP API's `address:port`."""

    mesh_port: int = MESH_PORT
    docker_bridge: str = DOCKER_BRIDGE
    gateway_bridge: str = DOCKER_GATEWAY_BRIDGE
    bridge: str = BRIDGE
    control_address: str = HTTP_ADDRESS
    exposures: tuple[Exposure, ...] = ()
    is_joined: bool = False
    """Another bridge is tied to ours (`weave attach-bridge`): what goes to ours is then not translated."""
    has_br_netfilter: bool = True
    """iptables sees frames between ports of a bridge, too."""
    docker_bridges: tuple[str, ...] = ()
    """Those of all Docker's networks, which come and go."""
    dns_listens: str = ""
    """The address of Docker's bridge, where weaveDNS serves containers and this host."""
    dns_address: str = ""
    """Where weaveDNS listens, once it has listened elsewhere before."""
    former_dns_addresses: tuple[str, ...] = ()
    """Where containers may still look for it."""
    clear_sources: tuple[Cidr, ...] | None = None
    """Networks from which frames in clear are taken; None: from everywhere."""


@dataclass(frozen=True, slots=True)
class Chain:
    """A chain of ours, the built-in chain that jumps to it, and its rules without `-A CHAIN`.

    entered_from: None if only chains of ours jump to it. comes_first: the jump has to be the first rule;
    else it may stand anywhere.
    """

    name: str
    entered_from: str | None
    rules: tuple[str, ...]
    table: str = FILTER
    comes_first: bool = True


def wanted_chains(facts: FirewallFacts) -> tuple[Chain, ...]:
    """The chains that this host needs."""
    chains = [
        _forward_chain(facts),
        _input_chain(facts),
        _from_containers_chain(facts),
        _mesh_ports_chain(facts),  # after those that jump to it, so that it can be removed
        _nat_chain(facts),
    ]
    if untracked := _untracked_rules(facts):
        chains.append(Chain("WEAVE-NOTRACK", "PREROUTING", untracked, RAW, comes_first=False))
    if facts.dns_listens:
        chains.append(_dns_guard(facts))
    if facts.dns_address:
        chains.append(_dns_chain(facts))
    if facts.clear_sources is not None:
        chains.append(
            Chain("WEAVE-NOTRACK-OUT", "OUTPUT", _tunnel_output_rules(facts), RAW, comes_first=False)
        )
        chains.append(_tunnel_chain(facts.mesh_port, facts.clear_sources))
    return tuple(chains)


def removable_chains() -> tuple[Chain, ...]:
    """All chains that may be ours; their rules do not matter."""
    return wanted_chains(FirewallFacts(dns_address="any", dns_listens="any", clear_sources=()))


def _forward_chain(facts: FirewallFacts) -> Chain:
    rules = [
        # First, as all frames between ports of the bridge pass here where br_netfilter is loaded; Docker's
        # policy is DROP.
        f"-i {facts.bridge} -o {facts.bridge} -j ACCEPT",
        # Isolated networks, too. The host has no route into one: what comes from one and goes to one stays in
        # it.
        f"-i {BRIDGE_PREFIX}+ -o {BRIDGE_PREFIX}+ -j ACCEPT",
        f"-i {BRIDGE_PREFIX}+ -j DROP",
        f"-o {BRIDGE_PREFIX}+ -j DROP",
    ]
    if facts.clear_sources is not None:
        rules.append(f"-i {TUNNEL_DEVICE} -j DROP")
    outer = [name for name in (facts.docker_bridge, facts.gateway_bridge) if name != facts.bridge]
    # An exposed host is a way into ours, but not for containers of isolated networks, by the gateway bridge.
    rules += (f"-i {name} -o {facts.bridge} -j DROP" for name in outer)
    # As from this host, a container could tell others to put what it likes into any network of theirs.
    rules += (f"-i {name} ! -o {name} -j {_MESH_PORTS}" for name in _container_bridges(facts))
    subnets = dict.fromkeys(exposure.subnet for exposure in facts.exposures)
    rules += (f"-d {subnet} -o {facts.bridge} -j ACCEPT" for subnet in subnets)
    if subnets:
        # Containers that have this host as their way out, and the answers that they get.
        rules.append(f"-i {facts.bridge} ! -o {facts.bridge} -j ACCEPT")
        rules.append(f"-o {facts.bridge} -m conntrack --ctstate RELATED,ESTABLISHED -j ACCEPT")
    return Chain("WEAVE-FORWARD", "FORWARD", tuple(rules))


def _input_chain(facts: FirewallFacts) -> Chain:
    """Frames from containers of other hosts arrive in packets that pass these rules, so there are few. Those
    for containers of this host are in a chain of their own.
    """
    address, _, port = facts.control_address.rpartition(":")
    # First what most packets from other hosts are, if there is a password.
    rules = [] if facts.clear_sources is None else [f"-i {TUNNEL_DEVICE} {_to_vxlan(facts)} -j ACCEPT"]
    if address.startswith("127."):
        # Another machine on the link can send packets to 127.0.0.1 where route_localnet is on.
        rules.append(
            f"-d {address}/32 -p tcp -m tcp --dport {port} -m addrtype ! --src-type LOCAL "
            "-m conntrack ! --ctstate RELATED,ESTABLISHED "
            '-m comment --comment "weave: no outside control" -j DROP'
        )
    inner = (*_container_bridges(facts), f"{BRIDGE_PREFIX}+", TUNNEL_DEVICE)
    rules += (f"-i {pattern} -j {_FROM_CONTAINERS}" for pattern in _interface_patterns(inner))
    rules += _rules_for_vxlan_in_clear(facts)
    return Chain("WEAVE-INPUT", "INPUT", tuple(rules))


def _interface_patterns(names: Iterable[str]) -> Iterable[str]:
    """A few that match all these interfaces, and maybe others."""
    return dict.fromkeys(
        next((f"{prefix}+" for prefix in _COMMON_PREFIXES if name.startswith(prefix)), name) for name in names
    )


def _from_containers_chain(facts: FirewallFacts) -> Chain:
    rules = [f"-i {inner} -j {_MESH_PORTS}" for inner in _container_bridges(facts)]
    # Hosts in the tunnel reach the VXLAN device of this one, see _input_chain, and nothing else.
    rules.append(f"-i {TUNNEL_DEVICE} -j DROP")
    # Nothing of the host's is for containers of an isolated network.
    rules.append(f"-i {BRIDGE_PREFIX}+ -j DROP")
    # Containers on plugin networks have their way out, and so their queries, through the gateway bridge.
    for inner in dict.fromkeys((facts.docker_bridge, facts.gateway_bridge)):
        rules += (
            f"-i {inner} -p {protocol} -m {protocol} --dport {DNS_PORT} -j ACCEPT"
            for protocol in ("udp", "tcp")
        )
    if facts.dns_listens:
        # The proxy also attaches containers of Docker's other networks, and weaveDNS is all that they ask.
        rules += (
            f"-d {facts.dns_listens}/32 -i {inner} -p {protocol} -m {protocol} --dport {DNS_PORT} -j ACCEPT"
            for inner in facts.docker_bridges
            if inner not in (facts.docker_bridge, facts.gateway_bridge)
            for protocol in ("udp", "tcp")
        )
    return Chain(_FROM_CONTAINERS, None, tuple(rules))


def _mesh_ports_chain(facts: FirewallFacts) -> Chain:
    """A chain of its own, as all packets of the host pass the rules that jump to it."""
    rules = (
        f"-p {protocol} -m {protocol} --dport {number} -j DROP"
        for protocol, number in _mesh_ports(facts.mesh_port)
    )
    return Chain(_MESH_PORTS, None, tuple(rules))


def _container_bridges(facts: FirewallFacts) -> Iterable[str]:
    """Bridges from which nobody may reach the ports of the mesh, here or on other hosts."""
    return dict.fromkeys((facts.docker_bridge, facts.gateway_bridge, facts.bridge, *facts.docker_bridges))


def _rules_for_vxlan_in_clear(facts: FirewallFacts) -> list[str]:
    """The VXLAN device takes frames from anybody: where there is a password, only trusted hosts get there
    outside the tunnel.
    """
    sources = facts.clear_sources
    if sources is None:
        return []
    vxlan = _to_vxlan(facts)
    # This host's own address is usually a trusted one, and any of its users can send from there.
    local = [f"{vxlan} -m addrtype --src-type LOCAL -j DROP"] if sources else []
    # RETURN, not ACCEPT: whether the host wants them at all is for its own rules to say.
    trusted = (f"-s {source} {vxlan} -j RETURN" for source in dict.fromkeys(sources))
    if any(source.prefix_len == 0 for source in sources):
        return local
    return [*local, *trusted, f"{vxlan} -j DROP"]


def _to_vxlan(facts: FirewallFacts) -> str:
    assert facts.clear_sources is not None
    return f"-p udp -m udp --dport {choose_ports(facts.mesh_port, facts.clear_sources).vxlan}"


def _nat_chain(facts: FirewallFacts) -> Chain:
    subnets = dict.fromkeys(exposure.subnet for exposure in facts.exposures if exposure.masquerades)
    joined = (f"-o {facts.bridge} -j ACCEPT",) if facts.is_joined else ()
    rules = (
        rule
        for subnet in subnets
        for rule in (
            f"-s {subnet} -d {_MULTICAST} -j RETURN",
            f"! -s {subnet} -d {subnet} -j MASQUERADE",
            f"-s {subnet} ! -d {subnet} -j MASQUERADE",
        )
    )
    # What containers of an exposed subnet send to others in the same bridge does not leave the network: it is
    # not translated. On a bridge without an address MASQUERADE would even drop it.
    bridged = (_BRIDGED_RETURN,) if subnets and facts.has_br_netfilter else ()
    # Docker puts a rule in front for each network that it makes, about other packets.
    return Chain("WEAVE", "POSTROUTING", (*joined, *bridged, *rules), NAT, comes_first=False)


def _untracked_rules(facts: FirewallFacts) -> tuple[str, ...]:
    """Connection tracking costs a tenth of the throughput between containers, and leaves entries on hosts
    that a container has left. Where this host has no address in the network it translates nothing there, and
    does not need it.
    """
    rules = []
    if facts.has_br_netfilter:
        rules.append(f"-i {BRIDGE_PREFIX}+ -j CT --notrack")
        if not facts.exposures and not facts.is_joined:
            # An address that somebody else gave the bridge: answers to this host have to be known as such.
            rules.append(f"-i {facts.bridge} -m addrtype ! --dst-type LOCAL -j CT --notrack")
    if facts.clear_sources is not None:
        # What goes to the other port is redirected, see _tunnel_chain, and that takes tracking.
        rules.append(f"-i {TUNNEL_DEVICE} {_to_vxlan(facts)} -j CT --notrack")
    return tuple(rules)


def _tunnel_output_rules(facts: FirewallFacts) -> tuple[str, ...]:
    """Frames for the tunnel leave by it or not at all, even if another program's routing rule comes first."""
    return (
        _FORGED_FOR_TUNNEL,
        _UNTRACKED_TUNNEL,
        f"-d {TUNNEL_SUBNET} ! -o {TUNNEL_DEVICE} {_to_vxlan(facts)} -j DROP",
    )


def _dns_guard(facts: FirewallFacts) -> Chain:
    """Hosts beside this one can send packets to the address of its bridge, too."""
    inner = ("lo", *_container_bridges(facts), _USER_BRIDGES)
    rules = (
        f"! -d {facts.dns_listens}/32 -j RETURN",
        *(f"-i {name} -j RETURN" for name in inner),
        *(f"-p {protocol} -m {protocol} --dport {DNS_PORT} -j DROP" for protocol in ("udp", "tcp")),
    )
    return Chain("WEAVE-DNS-GUARD", "INPUT", rules, comes_first=False)


def _dns_chain(facts: FirewallFacts) -> Chain:
    """Only for what comes from containers: the host and others may reach another machine at that address."""
    # With `dockerd --bridge=weave` they ask by our bridge.
    bridges = dict.fromkeys((facts.docker_bridge, facts.gateway_bridge, _USER_BRIDGES, facts.bridge))
    rules = (
        f"-d {former}/32 -i {bridge} -p {protocol} -m {protocol} --dport {DNS_PORT}"
        f" -j DNAT --to-destination {facts.dns_address}"
        for former in facts.former_dns_addresses
        for bridge in bridges
        for protocol in ("udp", "tcp")
    )
    return Chain("WEAVE-DNS", "PREROUTING", tuple(rules), NAT, comes_first=False)


def _tunnel_chain(mesh_port: int, clear_sources: Sequence[Cidr]) -> Chain:
    """Hosts with trusted subnets have VXLAN on another port than the others, and all send to their own."""
    own = choose_ports(mesh_port, clear_sources).vxlan
    (other,) = {mesh_port + 1, mesh_port + 2} - {own}
    rule = f"-i {TUNNEL_DEVICE} -p udp -m udp --dport {other} -j REDIRECT --to-ports {own}"
    return Chain("WEAVE-TUNNEL", "PREROUTING", (rule,), NAT, comes_first=False)


def with_router_facts(facts: FirewallFacts, listing: Sequence[str]) -> FirewallFacts:
    """Add what only the router knew, from the rules that it left: commands must not take its guards away.

    `listing`: what `iptables -S` printed.
    """

    def find(pattern: str) -> list[str]:
        return [found[1] for line in listing if (found := re.fullmatch(f"-A {pattern}", line))]

    for port in find(rf"{_MESH_PORTS} -p tcp -m tcp --dport (\d+) -j DROP"):
        facts = replace(facts, mesh_port=int(port))
    for address in find(r"WEAVE-DNS-GUARD ! -d (\S+)/32 -j RETURN"):
        facts = replace(facts, dns_listens=address)
    if not find(rf"WEAVE-INPUT -i ({TUNNEL_DEVICE}) .* -j ACCEPT"):  # no password
        return facts
    if not find(r"WEAVE-INPUT -p udp -m udp --dport (\d+) -j DROP"):
        return replace(facts, clear_sources=(Cidr(0, 0),))
    return replace(facts, clear_sources=tuple(map(parse_cidr, find(r"WEAVE-INPUT -s (\S+) .* -j RETURN"))))


def is_masqueraded(subnet: Cidr, nat_listing: Sequence[str]) -> bool:
    """Is this subnet translated? `nat_listing`: what `iptables -t nat -S` printed."""
    return f"-A WEAVE -s {subnet} ! -d {subnet} -j MASQUERADE" in nat_listing


def _mesh_ports(mesh_port: int) -> tuple[tuple[str, int], ...]:
    """Protocol and number: control, sleeve, vxlan."""
    return (("tcp", mesh_port), ("udp", mesh_port), ("udp", mesh_port + 1))


def plan_repair(listing: Sequence[str], chains: Iterable[Chain], table: str = FILTER) -> list[str]:
    """Lines for `iptables-restore --noflush` that make our part of a table right; none when it is.

    `listing` is what `iptables -S` printed of that table.
    """
    lines: list[str] = []
    for chain in _in_table(chains, table):
        prefix = f"-A {chain.name} "
        if f"-N {chain.name}" not in listing or chain.rules != tuple(
            line.removeprefix(prefix) for line in listing if line.startswith(prefix)
        ):
            # Declaring a chain of ours empties it.
            lines.insert(0, f":{chain.name} - [0:0]")
            lines += (prefix + rule for rule in chain.rules)
        if chain.entered_from is None:
            continue
        entered = [line for line in listing if line.startswith(f"-A {chain.entered_from} ")]
        jump = f"{chain.entered_from} -j {chain.name}"
        is_in_place = not chain.comes_first or entered[:1] == [f"-A {jump}"]
        if not is_in_place or entered.count(f"-A {jump}") != 1:
            lines += [f"-D {jump}"] * entered.count(f"-A {jump}")
            lines.append(f"-I {chain.entered_from} 1 -j {chain.name}" if chain.comes_first else f"-A {jump}")
    return _as_transaction(table, lines)


def plan_removal(listing: Sequence[str], chains: Iterable[Chain], table: str = FILTER) -> list[str]:
    """Lines that leave nothing of our chains in a table; none when nothing is there."""
    lines: list[str] = []
    for chain in _in_table(chains, table):
        if chain.entered_from is not None:
            jump = f"{chain.entered_from} -j {chain.name}"
            lines += [f"-D {jump}"] * list(listing).count(f"-A {jump}")
        if f"-N {chain.name}" in listing:
            lines += [f"-F {chain.name}", f"-X {chain.name}"]
    return _as_transaction(table, lines)


def _in_table(chains: Iterable[Chain], table: str) -> Iterator[Chain]:
    return (chain for chain in chains if chain.table == table)


def _as_transaction(table: str, lines: list[str]) -> list[str]:
    return [f"*{table}", *lines, "COMMIT"] if lines else []
