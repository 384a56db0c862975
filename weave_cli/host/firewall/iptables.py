"""Runs iptables, in the backend that Docker uses.

Both backends may be installed, each with rules that the other does not show, and a packet must pass both. Our
rules go into the same backend as Docker's, so that their relative order is defined.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Final

from weave_cli.base.constants import find_network_id
from weave_cli.base.error_codes import Code
from weave_cli.base.errors import HostError
from weave_cli.base.host_files import on_host
from weave_cli.host.firewall.kernel_modules import MissingModulesError, find_missing_modules
from weave_cli.host.firewall.listed_rules import split_listing
from weave_cli.host.firewall.native_rules import (
    INCOMPATIBLE_MARK,
    correct_drops,
    delete_rules,
    describe_chain,
    find_jumps,
)
from weave_cli.host.firewall.nftables import has_docker_table, list_chain_names, list_docker_bridges
from weave_cli.host.firewall.program_names import find_installed_name
from weave_cli.host.firewall.rules import FILTER, MANGLE, NAT, RAW
from weave_cli.host.netlink.links import NEEDS_ROOT
from weave_cli.host.system.binaries import find_program, run_program
from weave_cli.host.system.firewall_lock import share_lock
from weave_cli.host.system.sysctls import read_sysctl

NFT: Final = "iptables-nft"
LEGACY: Final = "iptables-legacy"
DEFAULT: Final = "iptables"

#: The legacy backend's tables in this network namespace. Querying the program would create them.
_LEGACY_TABLES: Final = {
    LEGACY: Path("/proc/thread-self/net/ip_tables_names"),
    "ip6tables-legacy": Path("/proc/thread-self/net/ip6_tables_names"),
}
PROGRAMS: Final = (NFT, "ip6tables-nft", *_LEGACY_TABLES)
#: The network does not work without our chains in these tables.
REQUIRED_TABLES: Final = (MANGLE, FILTER, NAT)
TABLES: Final = (*REQUIRED_TABLES, RAW)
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


def find_docker_backends() -> list[str]:
    """Return the backends that have Docker's chains."""
    return [backend for backend in (NFT, LEGACY) if _has_docker(backend)]


def docker_manages_ipv6() -> bool:
    """Whether Docker filters and translates IPv6 for its bridges (its `ip6tables` option)."""
    return "-N DOCKER" in list_rules(for_ipv6(find_backend()), NAT) or has_docker_table("ip6")


def list_rules(backend: str, table: str = FILTER) -> list[str]:
    """Return a table as `iptables -S` prints it; empty if the backend does not have it. Raises HostError."""
    if backend in _LEGACY_TABLES and not _legacy_has(backend, table):
        return []
    try:
        return list_table(backend, table)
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


def can_list(program: str, table: str) -> bool:
    try:
        return any(line.startswith("-P ") for line in _list_at_once(program, table))
    except HostError:
        return False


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
    return any(_legacy_has(backend, table) for backend in _LEGACY_TABLES for table in TABLES)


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


def list_table(backend: str, table: str) -> list[str]:
    """Like `list_rules`, but a missing table is an error.

    One rule that was created with nft keeps iptables from listing the table, but not its other chains.
    """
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


def delete_unreadable_jumps(backend: str, table: str, listing: Sequence[str], plan: list[str]) -> list[str]:
    """Carry out the plan's deletions in chains that iptables cannot search, and return the rest of it."""
    done = set()
    for line in dict.fromkeys(line for line in plan if line.startswith("-D ")):
        _, chain, _, target = line.split()
        if f"{INCOMPATIBLE_MARK} {chain}" not in listing:
            continue
        handles = find_jumps(_family_of(backend), table, chain, target)
        if (insertion := f"-I {chain} 1 -j {target}") in plan:  # first, so that no packet bypasses our guards
            restore(backend, [f"*{table}", insertion, "COMMIT"])
        delete_rules(_family_of(backend), table, chain, handles)
        done |= {line, insertion}
    return [line for line in plan if line not in done]


def restore(backend: str, lines: Sequence[str]) -> bool:
    """Run `iptables-restore` if there are any lines, and return whether there were. Raises HostError."""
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
