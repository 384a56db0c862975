"""Apply our firewall rules, in the iptables backend that Docker uses.

Both backends may be installed, each with rules that the other does not show, and a packet must pass both. Our
rules go into the same backend as Docker's, so that their relative order is defined.
"""

from __future__ import annotations

import itertools
import logging
import re
import socket
from collections.abc import Iterable, Sequence
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from typing import Final

from weave_cli.base.error_codes import Code
from weave_cli.base.errors import HostError
from weave_cli.base.host_files import on_host
from weave_cli.base.names import BRIDGE, BRIDGE_VETH_PREFIX, DOCKER_GATEWAY_BRIDGE, find_network_id
from weave_cli.host.firewall.chains import Chain, removable_chains, wanted_chains
from weave_cli.host.firewall.conntrack import remove_unmasqueraded
from weave_cli.host.firewall.facts import Exposure, FirewallFacts
from weave_cli.host.firewall.kernel_modules import MissingModulesError, find_missing_modules
from weave_cli.host.firewall.listed_rules import split_listing
from weave_cli.host.firewall.native_rules import INCOMPATIBLE_MARK, correct_drops, delete_rules, describe_chain, find_jumps
from weave_cli.host.firewall.nftables import (
    GATEWAY_TABLE,
    has_docker_table,
    list_chain_names,
    list_docker_bridges,
)
from weave_cli.host.firewall.plans import in_table, plan_removal, plan_repair
from weave_cli.host.firewall.program_names import find_installed_name
from weave_cli.host.firewall.recorded_facts import (
    has_gateway_guard,
    is_masqueraded,
    masquerades_dnat,
    with_router_facts,
)
from weave_cli.host.firewall.rules import FILTER, MANGLE, NAT, RAW
from weave_cli.host.netlink.links import NEEDS_ROOT, find_link, list_addresses
from weave_cli.host.netlink.routes import has_next_hop_on
from weave_cli.host.system.binaries import find_program, run_program
from weave_cli.host.system.firewall_lock import share_lock
from weave_cli.host.system.own_addresses import list_ipv6_addresses
from weave_cli.host.system.sysctls import read_sysctl
from weave_cli.net.addresses import Cidr6
from weave_cli.net.ipv6 import list_derived_addresses

log = logging.getLogger(__name__)

NFT: Final = "iptables-nft"
LEGACY: Final = "iptables-legacy"
DEFAULT: Final = "iptables"

#: The legacy backend's tables in this network namespace. Querying the program would create them.
_LEGACY_TABLES: Final = {
    LEGACY: Path("/proc/thread-self/net/ip_tables_names"),
    "ip6tables-legacy": Path("/proc/thread-self/net/ip6_tables_names"),
}
_PROGRAMS: Final = (NFT, "ip6tables-nft", *_LEGACY_TABLES)
#: The network does not work without our chains in these tables.
_REQUIRED_TABLES: Final = (MANGLE, FILTER, NAT)
_TABLES: Final = (*_REQUIRED_TABLES, RAW)
#: Exists once the kernel module br_netfilter is loaded.
_BR_NETFILTER: Final = Path("/proc/sys/net/bridge")
_DOCKER_CHAINS: Final = ("-N DOCKER", "-N DOCKER-USER")
#: Docker has one of these rules for each bridge. Operators add other rules, also to Docker's chains.
_DOCKER_BRIDGE_RULES: Final = (
    re.compile(r"-A DOCKER-BRIDGE -o (\S+) -j DOCKER"),
    re.compile(r"-A DOCKER-ISOLATION-STAGE-1 -i (\S+) ! -o \1 -j DOCKER-ISOLATION-STAGE-2"),
    re.compile(r"-A DOCKER-(?:ISOLATION-STAGE-1|INTERNAL) ! -s \S+ (?:! -i \S+ )?-o (\S+) -j DROP"),
)
#: How iptables-nft fails to list a table, and a chain, with a rule or name that was created with nft.
_NATIVE_TABLE: Final = re.compile("is incompatible|Parsing nftables rule failed")
_NATIVE_CHAIN: Final = re.compile("chain .*(is incompatible|too long)|Parsing nftables rule failed")


def find_backend() -> str:
    """Return the program of the backend that has Docker's chains, or else the host's default.

    Raises HostError if iptables is not installed.
    """
    for backend in (NFT, LEGACY):
        if _has_docker(backend):
            return backend
    run_program([DEFAULT, "--version"])
    return DEFAULT


def for_ipv6(backend: str) -> str:
    """Return the ip6tables program of the same backend."""
    return backend.replace("iptables", "ip6tables")


def ensure_rules(facts: FirewallFacts, *, ipv6: bool = False) -> bool:
    """Create or repair our chains and jumps, and return whether anything changed. Cheap if nothing did."""
    backend = find_backend()
    if not apply_rules(for_ipv6(backend) if ipv6 else backend, _with_host_state(facts, backend, ipv6=ipv6)):
        return False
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
    return wanted_chains(_with_host_state(facts, find_backend(), ipv6=False))


def find_repairs(facts: FirewallFacts, backend: str, *, ipv6: bool = False) -> list[str]:
    """Return what `ensure_rules` would change, as input for `iptables-restore`."""
    facts = replace(_with_ipv6_exposures(facts), mesh_address=read_mesh_address(backend))
    facts = _with_host_state(facts, backend, ipv6=ipv6)
    program = for_ipv6(backend) if ipv6 else backend
    listings = {table: list_rules(program, table) for table in _REQUIRED_TABLES}
    # These rules follow a sysctl, which a stopped router or one of an earlier release does not watch.
    facts = replace(
        facts,
        guards_gateway=has_gateway_guard(listings[FILTER]),
        filters_bridges=not masquerades_dnat(listings[NAT]),
    )
    chains = wanted_chains(facts, ipv6=ipv6)
    return [line for table, listing in listings.items() for line in plan_repair(listing, chains, table)]


def read_exposures() -> tuple[Exposure, ...]:
    """Return the host's addresses on the bridge `weave`, and whether each is masqueraded."""
    bridge = find_link(BRIDGE)
    if bridge is None or not (cidrs := list_addresses(bridge)):
        return ()
    rules = list_rules(find_backend(), NAT)
    return tuple(Exposure(cidr, is_masqueraded(cidr.subnet, rules)) for cidr in cidrs)


def read_mesh_address(backend: str) -> str | None:
    """Return the router's `--host` as recorded in its rules; None for all addresses."""
    return with_router_facts(FirewallFacts(), list_rules(backend), list_rules(for_ipv6(backend))).mesh_address


def find_docker_backends() -> list[str]:
    """Return the backends that have Docker's chains."""
    return [backend for backend in (NFT, LEGACY) if _has_docker(backend)]


def docker_manages_ipv6() -> bool:
    """Whether Docker filters and translates IPv6 for its bridges (its `ip6tables` option)."""
    return "-N DOCKER" in list_rules(for_ipv6(find_backend()), NAT) or has_docker_table("ip6")


def apply_rules(backend: str, facts: FirewallFacts) -> bool:
    """Like `ensure_rules`, but with this program regardless of Docker's backend. Raises HostError."""
    chains = wanted_chains(facts, ipv6=backend.startswith("ip6"))
    wanted = {(chain.table, chain.name) for chain in chains}
    stale = [chain for chain in removable_chains() if (chain.table, chain.name) not in wanted]

    def plan(listing: Sequence[str], table: str) -> list[str]:
        # Repair first: the old rules of a wanted chain may jump to a stale one.
        lines = [*plan_repair(listing, chains, table), *plan_removal(listing, stale, table)]
        return _delete_unreadable_jumps(backend, table, listing, lines)

    needed = [table for table in _REQUIRED_TABLES if any(in_table(chains, table))]
    has_changed = _restore(backend, [line for table in needed for line in plan(_list(backend, table), table)])
    for table in (name for name in _TABLES if name not in needed):
        try:
            has_changed |= _restore(backend, plan(list_rules(backend, table), table))
        except HostError as error:  # a kernel without that table or target
            log.debug("cannot update the optional table %s: %s", table, error)
    return has_changed


def remove_rules() -> None:
    """Remove all our rules from every backend. Raises HostError if some may be left."""
    chains = removable_chains()
    for backend, table in itertools.product(_PROGRAMS, _TABLES):
        listing = list_rules(backend, table)
        lines = plan_removal(listing, chains, table)
        _restore(backend, _delete_unreadable_jumps(backend, table, listing, lines))


def list_our_chains() -> list[str]:
    """Return the chains that `remove_rules` removes, as `table/name`."""
    chains = removable_chains()
    names = []
    for backend, table in itertools.product(_PROGRAMS, _TABLES):
        listing = list_rules(backend, table)
        names += [
            f"{table}/{chain.name}" for chain in in_table(chains, table) if f"-N {chain.name}" in listing
        ]
    return list(dict.fromkeys(names))


def list_rules(backend: str, table: str = FILTER) -> list[str]:
    """Return a table as `iptables -S` prints it; empty if the backend does not have it. Raises HostError."""
    if backend in _LEGACY_TABLES and not _legacy_has(backend, table):
        return []
    try:
        return _list(backend, table)
    except HostError as error:
        if _may_have_rules(backend, table, error):
            raise
        return []


def _may_have_rules(program: str, table: str, error: HostError) -> bool:
    """Ask the kernel whether a table that the program has failed to list may have iptables rules."""
    is_installed = find_program(find_installed_name(program)) is not None
    if program in _LEGACY_TABLES:
        # Some distributions have no legacy programs, but a container may have created the tables.
        return is_installed or find_program(DEFAULT) is None
    chains = list_chain_names(_family_of(program), table)
    if not is_installed or "incompatible" in error.message:  # an old iptables cannot even list single chains
        return any(name.startswith("WEAVE") for name in chains)
    legacy = f"{program}-legacy"  # may be the default program's backend
    return bool(chains) or (legacy in _LEGACY_TABLES and _legacy_has(legacy, table))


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
        docker_bridges=docker_bridges,
        foreign_bridges=tuple(sorted(set(look_alikes) - set(docker_bridges))),
        has_br_netfilter=has_br_netfilter(),
        filters_bridges=is_filtered,
        guards_gateway=is_guard_harmless or bool(list_chain_names("inet", GATEWAY_TABLE)),
        # Listing a legacy table creates it, and every packet then passes through it.
        has_mangle=bool(facts.isolated_exposures)
        and _can_list(for_ipv6(backend) if ipv6 else backend, MANGLE),
    )


def _can_list(program: str, table: str) -> bool:
    try:
        return any(line.startswith("-P ") for line in _list_at_once(program, table))
    except HostError:
        return False


def _with_ipv6_exposures(facts: FirewallFacts) -> FirewallFacts:
    """Add the IPv6 addresses that the router gave the bridge. Commands know only the IPv4 exposures."""
    present = [
        entry.cidr for entry in list_ipv6_addresses() if entry.device == BRIDGE and not entry.is_link_local
    ]
    derived = (
        exposure._replace(cidr=cidr)
        for exposure in facts.exposures
        for cidr in list_derived_addresses(present, [exposure.cidr])
    )
    return replace(facts, exposures=(*facts.exposures, *derived))


def read_docker_bridges(backend: str, interfaces: Iterable[str]) -> tuple[str, ...]:
    """Return those of the interfaces that are bridges of Docker. Raises HostError."""
    listing = list_rules(backend)
    # An IPv6-only network has no IPv4 rules. A broken ip6tables must not keep us from guarding the others.
    with suppress(HostError):
        listing += list_rules(for_ipv6(backend))
    return find_docker_bridges(listing, interfaces, list_docker_bridges())


def find_docker_bridges(
    filter_listing: Iterable[str], interfaces: Iterable[str], in_nftables: Iterable[str] = ()
) -> tuple[str, ...]:
    """Find Docker's bridges from its rules, because users can give them any name.

    `filter_listing` is the output of `iptables -S`. `in_nftables` lists the bridges in Docker's nftables
    rules.
    """
    matches = (rule.fullmatch(line) for line in filter_listing for rule in _DOCKER_BRIDGE_RULES)
    with_rules = {match[1] for match in matches if match}
    with_rules.update(in_nftables)
    # With `--iptables=false`, Docker has no rules.
    return tuple(sorted(name for name in interfaces if name in with_rules or find_network_id(name)))


def has_br_netfilter() -> bool:
    """Whether the module is loaded that lets frames between bridge ports pass through the firewall."""
    return _BR_NETFILTER.exists()


def filters_bridges(*, ipv6: bool) -> bool:
    """Whether this family's packets pass through the firewall between the ports of all bridges."""
    return read_sysctl(f"bridge/bridge-nf-call-{'ip6tables' if ipv6 else 'iptables'}") == "1"


def has_legacy_tables() -> bool:
    """Whether iptables-legacy has been used here. The kernel sends no events for its rules."""
    return any(_legacy_has(backend, table) for backend in _LEGACY_TABLES for table in _TABLES)


def _has_docker(backend: str) -> bool:
    listing = list_rules(backend)
    # Docker's chains may be copies that nft has restored, while Docker itself has moved to the other backend.
    is_native = any(line.startswith(INCOMPATIBLE_MARK) for line in listing)
    if is_native and "-N WEAVE-INPUT" not in listing and _has_docker(LEGACY):
        return False
    return any(chain in listing for chain in _DOCKER_CHAINS)


def _legacy_has(backend: str, table: str) -> bool:
    try:
        return table in _LEGACY_TABLES[backend].read_text().split()
    except OSError:
        return False


def _family_of(program: str) -> str:
    return "ip6" if program.startswith("ip6") else "ip"


def _list(backend: str, table: str) -> list[str]:
    """One rule that was created with nft keeps iptables from listing the table, but not its other chains."""
    try:
        return _list_at_once(backend, table)
    except HostError as error:
        if not _NATIVE_TABLE.search(error.message):
            raise
    chains = list_chain_names(_family_of(backend), table)
    return [line for chain in chains for line in _list_chain(backend, table, chain)]


def _list_chain(backend: str, table: str, chain: str) -> list[str]:
    try:
        return _list_at_once(backend, table, chain)
    except HostError as error:
        if not _NATIVE_CHAIN.search(error.message):
            raise
    return describe_chain(_family_of(backend), table, chain)


def _list_at_once(backend: str, table: str, *chain: str) -> list[str]:
    listing = split_listing(_run("read", [backend, "-w", "-t", table, "-S", *chain]))
    if backend not in _LEGACY_TABLES:
        with suppress(HostError):  # the default program may be the legacy one, on a kernel without nftables
            return correct_drops(_family_of(backend), table, listing)
    return listing


def _delete_unreadable_jumps(backend: str, table: str, listing: Sequence[str], plan: list[str]) -> list[str]:
    """Carry out the plan's deletions in chains that iptables cannot search, and return the rest of it."""
    done = set()
    for line in dict.fromkeys(line for line in plan if line.startswith("-D ")):
        _, chain, _, target = line.split()
        if f"{INCOMPATIBLE_MARK} {chain}" not in listing:
            continue
        handles = find_jumps(_family_of(backend), table, chain, target)
        if (insertion := f"-I {chain} 1 -j {target}") in plan:  # first, so that no packet bypasses our guards
            _restore(backend, [f"*{table}", insertion, "COMMIT"])
        delete_rules(_family_of(backend), table, chain, handles)
        done |= {line, insertion}
    return [line for line in plan if line not in done]


def _restore(backend: str, lines: Sequence[str]) -> bool:
    if lines:
        _run("change", [f"{backend}-restore", "-w", "--noflush"], "\n".join(lines) + "\n")
    return bool(lines)


def _run(verb: str, command: Sequence[str], stdin: str = "") -> str:
    if "-nft" not in command[0]:  # only the legacy backend locks, and it may be the default
        with suppress(OSError):  # iptables reports any real problem
            share_lock(on_host("/"))
    result = run_program([find_installed_name(command[0]), *command[1:]], stdin=stdin)
    if result.returncode != 0:
        reason = result.stderr.strip()
        hint = NEEDS_ROOT if "ermission denied" in reason or "not permitted" in reason else None
        if hint is None and (modules := find_missing_modules(reason)):
            raise MissingModulesError(modules)
        raise HostError(f"cannot {verb} the firewall rules: {reason}", hint=hint, code=Code.FIREWALL)
    return result.stdout
