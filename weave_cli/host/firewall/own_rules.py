"""Creates, repairs and removes our chains on this host."""

from __future__ import annotations

import itertools
import logging
import re
import socket
from collections.abc import Sequence
from dataclasses import replace

from weave_cli.base.constants import BRIDGE, BRIDGE_VETH_PREFIX, DOCKER_GATEWAY_BRIDGE
from weave_cli.base.errors import HostError
from weave_cli.host.firewall.chains import Chain, removable_chains, wanted_chains
from weave_cli.host.firewall.conntrack import remove_unmasqueraded, remove_unredirected
from weave_cli.host.firewall.facts import Exposure, FirewallFacts
from weave_cli.host.firewall.iptables import (
    PROGRAMS,
    REQUIRED_TABLES,
    TABLES,
    can_list,
    delete_unreadable_jumps,
    filters_bridges,
    find_backend,
    for_ipv6,
    has_br_netfilter,
    list_rules,
    list_table,
    read_docker_bridges,
    restore,
)
from weave_cli.host.firewall.nftables import GATEWAY_TABLE, list_chain_names
from weave_cli.host.firewall.plans import in_table, list_differences, plan_removal, plan_repair
from weave_cli.host.firewall.recorded_facts import (
    drops_strays,
    has_admission_rules,
    has_gateway_guard,
    is_masqueraded,
    masquerades_dnat,
    read_admitted,
    read_network_subnets,
    with_router_facts,
)
from weave_cli.host.firewall.rules import FILTER, MANGLE, NAT
from weave_cli.host.netlink.links import find_link, list_addresses
from weave_cli.host.netlink.route_conflicts import list_routed
from weave_cli.host.netlink.routes import has_next_hop_on
from weave_cli.host.system.own_addresses import list_ipv6_addresses
from weave_cli.net.addresses import Cidr, Cidr6
from weave_cli.net.ipv6 import list_derived_addresses

log = logging.getLogger(__name__)


def ensure_rules(facts: FirewallFacts, *, ipv6: bool = False) -> bool:
    """Create or repair our chains and jumps, and return whether anything changed. Cheap if nothing did."""
    backend = find_backend()
    program = for_ipv6(backend) if ipv6 else backend
    facts = _with_host_state(facts, backend, ipv6=ipv6)
    try:
        has_changed = apply_rules(program, facts)
    except HostError:  # not every iptables says which target is missing
        if not facts.list_overlay_subnets(ipv6=ipv6):
            raise
        has_changed = apply_rules(program, replace(facts, has_reject=False))
    if not has_changed:
        return False
    if facts.spare_dns_addresses and not ipv6:
        remove_unredirected(facts.spare_dns_addresses)
    for exposure in facts.isolated_exposures:
        if exposure.allow_from and isinstance(exposure.cidr, Cidr6) == ipv6 and find_link(exposure.device):
            remove_unmasqueraded(exposure.cidr)
    return True


def ensure_rules_without_router(facts: FirewallFacts) -> None:
    """Like `ensure_rules` while the router is stopped, keeping the rules that its options caused."""
    backend = find_backend()
    facts = with_router_facts(facts, list_rules(backend), listing6 := list_rules(for_ipv6(backend)))
    ensure_rules(facts)
    if "-N WEAVE-INPUT" in listing6:
        ensure_rules(_with_ipv6_exposures(facts), ipv6=True)


def plan_chains(facts: FirewallFacts) -> tuple[Chain, ...]:
    """Return the IPv4 chains that `ensure_rules` would create on this host."""
    backend = find_backend()
    facts = replace(facts, network_subnets=read_network_subnets(list_rules(backend)))
    return wanted_chains(_with_host_state(facts, backend, ipv6=False))


def find_repairs(facts: FirewallFacts, backend: str, *, ipv6: bool = False) -> list[str]:
    """Return what `ensure_rules` would change, in the syntax of `iptables-restore`."""
    program = for_ipv6(backend) if ipv6 else backend
    listings = {table: list_rules(program, table) for table in REQUIRED_TABLES}
    facts = replace(facts, network_subnets=read_network_subnets(listings[FILTER]))
    facts = replace(_with_ipv6_exposures(facts), mesh_address=read_mesh_address(backend))
    facts = _with_host_state(facts, backend, ipv6=ipv6)
    # These rules follow a sysctl, which a stopped router or one of an earlier release does not watch.
    facts = replace(
        facts,
        guards_gateway=has_gateway_guard(listings[FILTER]),
        filters_bridges=not masquerades_dnat(listings[NAT]),
        has_reject=not drops_strays(listings[FILTER]),
    )
    chains = wanted_chains(facts, ipv6=ipv6)
    return [line for table, listing in listings.items() for line in list_differences(listing, chains, table)]


def read_exposures() -> tuple[Exposure, ...]:
    """Return the host's addresses on the bridge `weave`, with the settings that their rules show."""
    bridge = find_link(BRIDGE)
    if bridge is None or not (cidrs := list_addresses(bridge)):
        return ()
    backend = find_backend()
    nat, listing = list_rules(backend, NAT), list_rules(backend)
    exposures = []
    for cidr in cidrs:
        sources = read_admitted(cidr.subnet, listing)
        for cidr6 in _list_ipv6_counterparts(cidr):
            sources += read_admitted(cidr6.subnet, list_rules(for_ipv6(backend)))
        exposures.append(Exposure(cidr, is_masqueraded(cidr.subnet, nat), sources))
    return tuple(exposures)


def list_closed_exposures() -> list[Cidr]:
    """Return the host's addresses on the bridge `weave` whose rules admit no other machine."""
    if not has_admission_rules(list_rules(find_backend())):
        return []
    return [exposure.cidr for exposure in read_exposures() if not exposure.allow_from]


def read_mesh_address(backend: str) -> str | None:
    """Return the router's `--host` as recorded in its rules; None for all addresses."""
    return with_router_facts(FirewallFacts(), list_rules(backend), list_rules(for_ipv6(backend))).mesh_address


def apply_rules(backend: str, facts: FirewallFacts) -> bool:
    """Like `ensure_rules`, but with this program regardless of Docker's backend. Raises HostError."""
    chains = wanted_chains(facts, ipv6=backend.startswith("ip6"))
    wanted = {(chain.table, chain.name) for chain in chains}
    stale = [chain for chain in removable_chains() if (chain.table, chain.name) not in wanted]

    def plan(listing: Sequence[str], table: str) -> list[str]:
        # Repair first: the old rules of a wanted chain may jump to a stale one.
        lines = [*plan_repair(listing, chains, table), *plan_removal(listing, stale, table)]
        return delete_unreadable_jumps(backend, table, listing, lines)

    needed = [table for table in REQUIRED_TABLES if any(in_table(chains, table))]
    # The filter table comes first, because its rules replace WEAVE-BOOT.
    needed.sort(key=lambda table: table != FILTER)
    has_changed = restore(
        backend, [line for table in needed for line in plan(list_table(backend, table), table)]
    )
    for table in (name for name in TABLES if name not in needed):
        try:
            has_changed |= restore(backend, plan(list_rules(backend, table), table))
        except HostError as error:  # a kernel without that table or target
            log.debug("cannot update the optional table %s: %s", table, error)
    return has_changed


def remove_rules() -> None:
    """Remove all our rules from every backend. Raises HostError if some may be left."""
    chains = removable_chains()
    for backend, table in itertools.product(PROGRAMS, TABLES):
        listing = list_rules(backend, table)
        lines = plan_removal(listing, chains, table)
        restore(backend, delete_unreadable_jumps(backend, table, listing, lines))


def remove_host_redirection() -> None:
    """Stop redirecting the host's own queries to the spare port of weaveDNS. Raises HostError."""
    backend = find_backend()
    chains = [chain for chain in removable_chains() if chain.name == "WEAVE-DNS-OUT"]
    listing = list_rules(backend, NAT)
    restore(backend, delete_unreadable_jumps(backend, NAT, listing, plan_removal(listing, chains, NAT)))


def list_our_chains() -> list[str]:
    """Return the chains that `remove_rules` removes, as `table/name`."""
    chains = removable_chains()
    names = []
    for backend, table in itertools.product(PROGRAMS, TABLES):
        listing = list_rules(backend, table)
        names += [
            f"{table}/{chain.name}" for chain in in_table(chains, table) if f"-N {chain.name}" in listing
        ]
    return list(dict.fromkeys(names))


def _with_host_state(facts: FirewallFacts, backend: str, *, ipv6: bool) -> FirewallFacts:
    """Add the facts that are read from the host."""
    interfaces = [name for _, name in socket.if_nameindex()]
    docker_bridges = read_docker_bridges(backend, interfaces)
    look_alikes = [name for name in interfaces if re.fullmatch(r"br-[\w.-]+", name)]
    is_filtered = filters_bridges(ipv6=ipv6)
    # On an operator's own bridge, the guard would drop bridged packets, or those to a VPN in a container.
    is_guard_harmless = not is_filtered and not has_next_hop_on(DOCKER_GATEWAY_BRIDGE)
    return replace(
        facts,
        has_attached_bridge=any(name.startswith(BRIDGE_VETH_PREFIX) for name in interfaces),
        routed=tuple(list_routed(facts.list_overlay_subnets(ipv6=ipv6))),
        docker_bridges=docker_bridges,
        foreign_bridges=tuple(sorted(set(look_alikes) - set(docker_bridges))),
        has_br_netfilter=has_br_netfilter(),
        filters_bridges=is_filtered,
        guards_gateway=is_guard_harmless or bool(list_chain_names("inet", GATEWAY_TABLE)),
        # Listing a legacy table creates it, and every packet then passes through it.
        has_mangle=bool(facts.isolated_exposures)
        and can_list(for_ipv6(backend) if ipv6 else backend, MANGLE),
    )


def _with_ipv6_exposures(facts: FirewallFacts) -> FirewallFacts:
    """Add the IPv6 addresses that the router gave the bridge. Commands know only the IPv4 exposures."""
    derived = (
        exposure._replace(cidr=cidr)
        for exposure in facts.exposures
        for cidr in _list_ipv6_counterparts(exposure.cidr)
    )
    return replace(facts, exposures=(*facts.exposures, *derived))


def _list_ipv6_counterparts(exposed: Cidr) -> list[Cidr]:
    present = [
        entry.cidr for entry in list_ipv6_addresses() if entry.device == BRIDGE and not entry.is_link_local
    ]
    return list_derived_addresses(present, [exposed])
