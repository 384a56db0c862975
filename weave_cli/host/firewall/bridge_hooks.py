"""Find rules that apply to frames inside our bridges, and that a shortcut around a bridge would skip.

When in doubt, a rule counts as one that applies.
"""

from __future__ import annotations

import re
import socket
from collections.abc import Collection, Iterator, Sequence
from contextlib import suppress
from functools import cached_property
from pathlib import Path
from typing import Final

from weave_cli.base.errors import HostError
from weave_cli.host.firewall.iptables import (
    LEGACY,
    NFT,
    filters_bridges,
    find_docker_bridges,
    for_ipv6,
    list_rules,
)
from weave_cli.host.firewall.listed_rules import matches_interface
from weave_cli.host.firewall.nftables import FORWARD, PREROUTING, BaseChain, list_base_chains
from weave_cli.host.firewall.probe_results import is_iptables_table
from weave_cli.net.networks import BRIDGE_PREFIX, Network

_POSTROUTING = 4
_INET_INGRESS = 5
#: The hooks that a frame passes between two ports, with the names of their chains in iptables.
_HOOKS: Final = {PREROUTING: "PREROUTING", FORWARD: "FORWARD", _POSTROUTING: "POSTROUTING"}
#: Not `nat`, which sees only tracked packets.
_TABLES: Final = ("raw", "mangle", "filter", "security")
_BRIDGE_OPTIONS: Final = ("vlan_filtering", "nf_call_iptables", "nf_call_ip6tables")
#: The kernel does not list the tables of legacy ebtables, and asking for one creates it.
_EBTABLES_MODULES: Final = ("ebtable_broute", "ebtable_filter", "ebtable_nat")

#: `iptables -S` prints addresses and interfaces first, in this order.
_RULE: Final = re.compile(r"-A \S+(?: (?:! )?-[sd] \S+)*(?: -i (\S+)| ! -i \S+)?(?: -o (\S+))?")
#: Docker 28 and later protect the addresses on their own bridges in the `raw` table.
_DOCKER_RULE: Final = re.compile(r"-A PREROUTING -d \S+ ! -i (\S+) .*-j DROP")
_DOCKER_INTERFACE: Final = re.compile(r"lo|docker0|docker_gwbridge|br-\w{12}")


class BridgeHooks:
    """Finds what filters or changes the frames in our bridges.

    It reads the firewall once, when it is first needed. Create a new instance after a change.
    """

    def find_filter(self, network: Network) -> str:
        """Name something that filters or changes frames in the network's bridge; empty if nothing does."""
        try:
            return next(self._list_filters(network.bridge), "")
        except HostError as error:
            return f"unknown rules ({error.message})"

    def is_tracked(self, network: Network) -> bool:
        """Whether the host tracks connections in the bridge, to translate addresses. See rules.py."""
        if not filters_any_family():
            return False
        bridge = network.bridge if network.is_automatic else f"{BRIDGE_PREFIX}+"
        rules = (rule for listing in self._listings.values() for rule in listing)
        return not any(rule.startswith(f"-A WEAVE-NOTRACK -i {bridge} ") for rule in rules)

    def _list_filters(self, bridge: str) -> Iterator[str]:
        for option in _BRIDGE_OPTIONS:
            with suppress(OSError):
                if Path("/sys/class/net", bridge, "bridge", option).read_text().strip() != "0":
                    yield f"bridge option {option}"
        yield from (
            f"kernel module {name}" for name in _EBTABLES_MODULES if Path("/sys/module", name).exists()
        )
        is_filtered = filters_any_family()
        for chain in self._chains:
            if sees_frames(chain, calls_iptables=is_filtered):
                yield f"nftables chain {chain.family} {chain.table} {chain.name}"
        if is_filtered:
            for (program, table), listing in self._listings.items():
                if rule := find_foreign_rule(listing, bridge, self._docker_bridges):
                    yield f"{program} -t {table} {rule}"

    @cached_property
    def _chains(self) -> list[BaseChain]:
        return list_base_chains()

    @cached_property
    def _docker_bridges(self) -> tuple[str, ...]:
        rules = (rule for listing in self._listings.values() for rule in listing)
        return find_docker_bridges(rules, (name for _, name in socket.if_nameindex()))

    @cached_property
    def _listings(self) -> dict[tuple[str, str], list[str]]:
        return read_listings(self._chains, _TABLES)


def read_listings(chains: Sequence[BaseChain], tables: Collection[str]) -> dict[tuple[str, str], list[str]]:
    """Return the rules of both backends, by program and table. No program is run for a missing table."""
    keys = {(program, table) for program in (LEGACY, for_ipv6(LEGACY)) for table in tables} | {
        (NFT if chain.family == "ip" else for_ipv6(NFT), chain.table)
        for chain in chains
        if _belongs_to_iptables(chain) and chain.table in tables
    }
    return {key: list_rules(*key) for key in sorted(keys)}


def sees_frames(chain: BaseChain, *, calls_iptables: bool) -> bool:
    """Whether a chain that iptables does not manage sees untracked frames between bridge ports."""
    if chain.family == "netdev":
        return chain.hook == 0  # ingress; the shortcut passes the egress hook
    if chain.family == "bridge":
        return chain.hook in _HOOKS
    if chain.family == "arp" or chain.kind == "nat" or _belongs_to_iptables(chain):
        return False
    return chain.hook == _INET_INGRESS or (calls_iptables and chain.hook in _HOOKS)


def find_foreign_rule(listing: Sequence[str], bridge: str, docker_bridges: Collection[str] = ()) -> str:
    """Return a line of `iptables -S` that may apply to frames in the bridge; empty if there is none."""
    if "-A FORWARD -j WEAVE-FORWARD" in listing:  # the router keeps it first, and it accepts them
        return ""
    for line in listing:
        verb, chain, rest = f"{line} ".split(" ", 2) if line.startswith(("-P ", "-A ")) else ("", "", "")
        if chain not in _HOOKS.values() or rest.startswith("-j WEAVE"):
            continue
        if _is_docker_rule(line, docker_bridges):
            continue
        if verb == "-P" and rest.strip() != "ACCEPT":
            return line
        if (rule := _RULE.match(line)) and all(
            matches_interface(name, bridge) for name in rule.groups() if name
        ):
            return line
    return ""


def _is_docker_rule(line: str, docker_bridges: Collection[str]) -> bool:
    rule = _DOCKER_RULE.fullmatch(line)
    return rule is not None and (rule[1] in docker_bridges or bool(_DOCKER_INTERFACE.fullmatch(rule[1])))


def _belongs_to_iptables(chain: BaseChain) -> bool:
    return is_iptables_table(chain.family, chain.table) and chain.name == _HOOKS.get(chain.hook)


def filters_any_family() -> bool:
    """Whether all bridges send the frames of either IP version through the firewall."""
    return filters_bridges(ipv6=False) or filters_bridges(ipv6=True)
