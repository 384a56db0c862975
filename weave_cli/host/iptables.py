"""Brings the host's firewall to the rules asked for, in the backend that Docker's own rules use.

Both backends may be installed, each with rules of its own that the other does not show; a packet must pass
both. Ours stand beside Docker's, so that the order among them means something.
"""

from __future__ import annotations

import logging
import socket
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from typing import Final

from weave_cli.contracts.firewall_lock import share_lock
from weave_cli.contracts.host_files import on_host
from weave_cli.error_codes import Code
from weave_cli.errors import HostProblem
from weave_cli.host.binaries import run_program
from weave_cli.host.docker_bridges import find_docker_bridges
from weave_cli.host.nftables import list_docker_bridges
from weave_cli.host.rules import (
    FILTER,
    NAT,
    RAW,
    FirewallFacts,
    plan_removal,
    plan_repair,
    removable_chains,
    wanted_chains,
    with_router_facts,
)
from weave_cli.names import JOINT_PREFIX

log = logging.getLogger(__name__)

NFT: Final = "iptables-nft"
LEGACY: Final = "iptables-legacy"
DEFAULT: Final = "iptables"

#: Tables that the legacy backend has in this network namespace; asking the program itself would create them.
_LEGACY_TABLES: Final = Path("/proc/thread-self/net/ip_tables_names")
#: Without these the network does not work.
_NEEDED: Final = (FILTER, NAT)
_TABLES: Final = (*_NEEDED, RAW)
#: There once the kernel module br_netfilter is loaded.
_BR_NETFILTER: Final = Path("/proc/sys/net/bridge")
_DOCKER_CHAINS: Final = ("-N DOCKER", "-N DOCKER-USER")


def find_backend() -> str:
    """The program to use: of the backend that has Docker's chains, else the host's default.

    Raises HostProblem when no iptables is installed.
    """
    for backend in (NFT, LEGACY):
        if _has_docker(backend):
            return backend
    run_program([DEFAULT, "--version"])
    return DEFAULT


def ensure_rules(facts: FirewallFacts) -> bool:
    """Make our chains and jumps right; True when something had to be changed. Cheap when nothing had to."""
    backend = find_backend()
    return make_rules(backend, _with_host_state(facts, backend))


def ensure_rules_without_router(facts: FirewallFacts) -> None:
    """The same while the router is stopped; the rules that follow from its options stay."""
    ensure_rules(with_router_facts(facts, list_rules(find_backend())))


def find_repairs(facts: FirewallFacts, backend: str) -> list[str]:
    """What `ensure_rules` would change, as lines for `iptables-restore`; none where all is well."""
    chains = wanted_chains(_with_host_state(facts, backend))
    return [line for table in _NEEDED for line in plan_repair(list_rules(backend, table), chains, table)]


def find_docker_backends() -> list[str]:
    """The backends that have Docker's chains."""
    return [backend for backend in (NFT, LEGACY) if _has_docker(backend)]


def make_rules(backend: str, facts: FirewallFacts) -> bool:
    """What `ensure_rules` does, in that backend, whatever Docker uses. Raises HostProblem."""
    chains = wanted_chains(facts)
    lines = [line for table in _NEEDED for line in plan_repair(_list(backend, table), chains, table)]
    has_changed = _restore(backend, lines)
    listing = list_rules(backend, RAW)
    wanted = {chain.name for chain in chains}
    unwanted = [chain for chain in removable_chains() if chain.name not in wanted]
    try:
        lines = [*plan_removal(listing, unwanted, RAW), *plan_repair(listing, chains, RAW)]
        return _restore(backend, lines) or has_changed
    except HostProblem as problem:  # a kernel without that table or target
        log.debug("connections between containers are tracked: %s", problem)
        return has_changed


def remove_rules() -> None:
    """Leave nothing of ours, in any backend; a host without iptables has nothing of ours."""
    chains = removable_chains()
    for backend in (NFT, LEGACY):
        for table in _TABLES:
            _restore(backend, plan_removal(list_rules(backend, table), chains, table))


def list_our_chains() -> list[str]:
    """The names of those that `remove_rules` removes, each with its table."""
    wanted = {chain.name: chain.table for chain in removable_chains()}
    found = (
        f"{table}/{name}"
        for backend in (NFT, LEGACY)
        for table in _TABLES
        for listing in (list_rules(backend, table),)
        for name, of in wanted.items()
        if of == table and f"-N {name}" in listing
    )
    return list(dict.fromkeys(found))


def list_rules(backend: str, table: str = FILTER) -> list[str]:
    """A table of that backend as `iptables -S` prints it; empty when it has none."""
    if backend == LEGACY and not _legacy_has(table):
        return []
    try:
        return _list(backend, table)
    except HostProblem:
        return []


def _with_host_state(facts: FirewallFacts, backend: str) -> FirewallFacts:
    """Complete the facts with those that only the host knows."""
    interfaces = [name for _, name in socket.if_nameindex()]
    return replace(
        facts,
        is_joined=any(name.startswith(JOINT_PREFIX) for name in interfaces),
        docker_bridges=find_docker_bridges(list_rules(backend), interfaces, list_docker_bridges()),
        has_br_netfilter=has_br_netfilter(),
    )


def has_br_netfilter() -> bool:
    """Do frames between ports of a bridge pass the firewall?"""
    return _BR_NETFILTER.exists()


def has_legacy_tables() -> bool:
    """Has anybody used iptables-legacy here? The kernel announces no changes of its rules."""
    return any(map(_legacy_has, _TABLES))


def _has_docker(backend: str) -> bool:
    listing = list_rules(backend)
    return any(chain in listing for chain in _DOCKER_CHAINS)


def _legacy_has(table: str) -> bool:
    try:
        return table in _LEGACY_TABLES.read_text().split()
    except OSError:
        return False


def _list(backend: str, table: str) -> list[str]:
    _share_lock(backend)
    done = run_program([backend, "-w", "-t", table, "-S"])
    if done.status != 0:
        raise HostProblem(
            f"cannot read the firewall rules: {done.stderr.strip()}",
            hint=_hint(done.stderr),
            code=Code.FIREWALL,
        )
    return done.stdout.splitlines()


def _restore(backend: str, lines: Sequence[str]) -> bool:
    if not lines:
        return False
    _share_lock(backend)
    done = run_program([f"{backend}-restore", "-w", "--noflush"], stdin="\n".join(lines) + "\n")
    if done.status != 0:
        raise HostProblem(
            f"cannot change the firewall rules: {done.stderr.strip()}",
            hint=_hint(done.stderr),
            code=Code.FIREWALL,
        )
    return True


def _share_lock(backend: str) -> None:
    """Only the legacy backend has a lock, and the default one may be that."""
    if backend != NFT:
        with suppress(OSError):  # then iptables has its say
            share_lock(on_host("/"))


def _hint(stderr: str) -> str | None:
    if "ermission denied" in stderr or "not permitted" in stderr:
        return "This needs the capability NET_ADMIN in the host's network: run it as root."
    return None
