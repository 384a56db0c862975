"""Names the operator's rules against containers that the host does not apply within bridges."""

from __future__ import annotations

import socket
from collections.abc import Iterator, Sequence
from contextlib import suppress
from ipaddress import ip_network
from typing import Final

from weave_cli.base.constants import MODULES_FILE, PLUGIN_DRIVERS
from weave_cli.base.errors import DockerError, HostError
from weave_cli.base.escaping import escape_line
from weave_cli.base.fixes import advise, decide
from weave_cli.base.plurals import abbreviate
from weave_cli.cli.doctor.context import CheckContext
from weave_cli.diagnosis.findings import Finding, note
from weave_cli.engine.attachments import list_driver_networks
from weave_cli.host.firewall.bridge_hooks import read_listings, sees_frames
from weave_cli.host.firewall.container_drops import Subnet, Table, find_drops, parse_iptables, parse_nftables
from weave_cli.host.firewall.guest_bridges import list_blocked_bridges
from weave_cli.host.firewall.iptables import filters_bridges, has_br_netfilter
from weave_cli.host.firewall.nftables import list_base_chains
from weave_cli.host.firewall.rules import MANGLE, RAW
from weave_cli.host.system.binaries import run_program
from weave_cli.net.networks import find_network

_CODE: Final = "firewall.unfiltered"
_FILTERING_COST: Final = (
    "With filtering, your forward chains and their policies apply within every bridge,"
    " and cut off all containers and virtual machines that they do not accept"
)


def check_unfiltered_bridges(context: CheckContext) -> Iterator[Finding]:
    """This is a note, because such a rule may be meant only for packets that the host routes."""
    bridges = [name for _, name in socket.if_nameindex() if find_network(name)]
    subnets = [subnet for subnet in _list_subnets(context) if not filters_bridges(ipv6=subnet.version == 6)]
    if not bridges or not subnets:
        return
    try:
        rules = _find_rules(subnets, bridges)
    except HostError as error:
        yield note(_CODE, f"could not look for rules that have no effect between containers: {error.message}")
        return
    if rules:
        shown = abbreviate([escape_line(rule) for rule in rules], 1, before_rest=", ")
        yield note(
            _CODE,
            f"a firewall rule has no effect between containers: {shown}",
            why="this host does not filter traffic within bridges, so the rule sees only routed packets",
            fix=advise("move the rule to an nftables table of the family bridge")
            + decide(_FILTERING_COST, _advise_filtering(), when="To filter all bridges instead")
            + advise(f"for the next boot, list br_netfilter in {MODULES_FILE}"),
        )


def _advise_filtering() -> str:
    """Guests on other bridges first get the exception that keeps them connected."""
    steps = [bridge.command for bridge in list_blocked_bridges(assumes_filtering=True)]
    if not has_br_netfilter():
        steps.append("modprobe br_netfilter")
    steps.append("sysctl -w net.bridge.bridge-nf-call-iptables=1 net.bridge.bridge-nf-call-ip6tables=1")
    return " && ".join(steps)


def _list_subnets(context: CheckContext) -> list[Subnet]:
    texts = [context.ipam["Range"]] if context.ipam else []
    with suppress(DockerError):
        for network in list_driver_networks(context.client) if context.client else ():
            if network.driver in PLUGIN_DRIVERS:
                texts += filter(None, (network.subnet, network.subnet6))
    return [ip_network(text, strict=False) for text in dict.fromkeys(texts)]


def _find_rules(subnets: Sequence[Subnet], bridges: Sequence[str]) -> list[str]:
    rules = (
        f"{name} {rule}"
        for name, table in _read_tables()
        for subnet in subnets
        for rule in find_drops(table, subnet, bridges)
    )
    return list(dict.fromkeys(rules))


def _read_tables() -> Iterator[tuple[str, Table]]:
    """Yield the tables that only br_netfilter shows bridged packets to. Raises HostError.

    In iptables' filter table, weave accepts those packets ahead of all other rules.
    """
    chains = list_base_chains()
    for (program, table), listing in read_listings(chains, (RAW, MANGLE)).items():
        yield f"{program} -t {table}", parse_iptables(listing)
    for family, table in dict.fromkeys(
        (chain.family, chain.table)
        for chain in chains
        if sees_frames(chain, calls_iptables=True) and not sees_frames(chain, calls_iptables=False)
    ):
        result = run_program(["nft", "list", "table", family, table])
        if result.returncode != 0:
            raise HostError(f"nft cannot list a table: {result.stderr.strip()}")
        yield f"nftables chain {family} {table}", parse_nftables(result.stdout)
