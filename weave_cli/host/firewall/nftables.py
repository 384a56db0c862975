"""What the kernel says about nftables, and so about iptables-nft: its chains, and which drops a packet.

Needs no program. Sources: `nft_trace.c` of the kernel, nft(8) at "meta nftrace".
"""

from __future__ import annotations

import socket
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from typing import Any, Final, NamedTuple

from weave_cli.host.firewall.probe_results import Dropper, is_of_iptables
from weave_cli.host.netlink.ip_sockets import pack_ip
from weave_cli.host.netlink.netlink_socket import (
    LARGEST_DATAGRAM,
    open_events,
    read_attributes,
    read_text,
    split_messages,
)
from weave_cli.net.addresses import is_ipv6

#: Of `enum nf_inet_hooks`
PREROUTING, INPUT, FORWARD = 0, 1, 2

#: Of NFPROTO_*, by the words of nft(8).
FAMILIES: Final = {1: "inet", 2: "ip", 3: "arp", 5: "netdev", 7: "bridge", 10: "ip6"}

#: Docker's table with `firewall-backend` nftables, in each family. Its rules are about its own bridges alone.
_DOCKER: Final = "docker-bridges"
#: It has a chain of that name, with the bridge's behind it, for each bridge.
DOCKER_BRIDGE_CHAIN: Final = "filter-forward-out__"

NETLINK_NETFILTER, NFNLGRP_NFTABLES, _NFNLGRP_NFTRACE = 12, 7, 9
_TABLE: Final = "weave-trace"
_BEFORE_ALL: Final = -450  # the priority of our chain; packets are defragmented at -400
# Of `enum nft_trace_attributes`
_TRACE_TABLE, _TRACE_CHAIN, _TRACE_VERDICT = 1, 2, 5
_TRACE_PACKET, _TRACE_OUTPUT_DEVICE, _TRACE_POLICY = 8, 12, 16
_VERDICT_CODE: Final = 1
_DROP: Final = b"\0\0\0\0"
_IPV4, _IPV6 = 2, 10
_NETWORK_HEADER: Final = 1


class BaseChain(NamedTuple):
    """kind: filter, nat or route."""

    family: str
    table: str
    name: str
    kind: str
    hook: int


def list_base_chains() -> list[BaseChain]:
    """Those of this network namespace but Docker's own; none where the kernel has no nftables."""
    return [
        BaseChain(
            family=FAMILIES.get(chain["nfgen_family"], ""),
            table=chain.get_attr("NFTA_CHAIN_TABLE"),
            name=chain.get_attr("NFTA_CHAIN_NAME"),
            kind=chain.get_attr("NFTA_CHAIN_TYPE"),
            hook=chain.get_attr("NFTA_CHAIN_HOOK").get_attr("NFTA_HOOK_HOOKNUM"),
        )
        for chain in _read_chains()
        if chain.get_attr("NFTA_CHAIN_HOOK") is not None and chain.get_attr("NFTA_CHAIN_TABLE") != _DOCKER
    ]


def has_docker_table(family: str) -> bool:
    """Whether Docker has its own table in this family, such as `ip6`."""
    return any(
        chain.get_attr("NFTA_CHAIN_TABLE") == _DOCKER and FAMILIES.get(chain["nfgen_family"]) == family
        for chain in _read_chains()
    )


def list_docker_bridges() -> list[str]:
    """The bridges of Docker's networks, where it has its rules in nftables and not in iptables."""
    return [
        chain.get_attr("NFTA_CHAIN_NAME").removeprefix(DOCKER_BRIDGE_CHAIN)
        for chain in _read_chains()
        if chain.get_attr("NFTA_CHAIN_TABLE") == _DOCKER
        and chain.get_attr("NFTA_CHAIN_NAME").startswith(DOCKER_BRIDGE_CHAIN)
    ]


def _read_chains() -> list[Any]:
    from pyroute2.netlink.exceptions import NetlinkError
    from pyroute2.nftables.main import NFTables

    try:
        with NFTables(nfgen_family=0) as nft:
            return list(nft.get_chains())
    except (NetlinkError, OSError):
        return []


def has_foreign_filter() -> bool:
    """Does a table that neither iptables nor Docker made see what the host forwards?"""
    return any(
        chain.hook == FORWARD and chain.family in ("inet", "ip", "bridge")
        for chain in list_base_chains()
        if not is_of_iptables(chain.family, chain.table)
    )


@contextmanager
def tracing(source: str, destination: str) -> Iterator[socket.socket]:
    """Have the kernel tell of packets between the addresses, for `find_dropper`. Raises OSError."""
    from pyroute2.netlink.exceptions import NetlinkError
    from pyroute2.netlink.nfnetlink.nftsocket import Meta
    from pyroute2.nftables.expressions import genex
    from pyroute2.nftables.main import NFTables

    one = genex("immediate", {"DREG": 1, "DATA": {"attrs": [("NFTA_DATA_VALUE", b"\1")]}})
    trace = genex("meta", {"KEY": Meta.NFT_META_NFTRACE, "SREG": 1})
    ends = [pack_ip(source), pack_ip(destination)]
    family, offset = (_IPV6, 8) if is_ipv6(source) else (_IPV4, 12)  # of the two addresses in the header
    matches: list[Any] = []
    for number, end in enumerate(ends):
        place = {"DREG": 1, "BASE": _NETWORK_HEADER, "OFFSET": offset + number * len(end), "LEN": len(end)}
        equal = {"SREG": 1, "OP": 0, "DATA": {"attrs": [("NFTA_DATA_VALUE", end)]}}
        matches += (genex("payload", place), genex("cmp", equal))
    with open_events(_NFNLGRP_NFTRACE, NETLINK_NETFILTER) as events, NFTables(nfgen_family=family) as nft:
        try:
            nft.begin()
            nft.table("add", name=_TABLE)
            nft.chain("add", table=_TABLE, name="trace", hook="prerouting", priority=_BEFORE_ALL, policy=1)
            nft.rule("add", table=_TABLE, chain="trace", expressions=(matches, [one, trace]))
            nft.commit()
            yield events
        except NetlinkError as error:
            raise OSError(error.code, str(error)) from error
        finally:
            with suppress(NetlinkError):
                nft.table("del", name=_TABLE)


def find_dropper(events: socket.socket) -> Dropper | None:
    """Who dropped a packet of those that the kernel has told of so far; None when nobody did."""
    base_chain, is_leaving = "", False
    with suppress(BlockingIOError):
        while True:
            for _, _, body in split_messages(events.recv(LARGEST_DATAGRAM)):
                family, attributes = body[0], read_attributes(body[4:])  # after struct nfgenmsg
                table, chain = (read_text(attributes.get(kind)) for kind in (_TRACE_TABLE, _TRACE_CHAIN))
                if _TRACE_PACKET in attributes:  # told once for each base chain, at its first rule or policy
                    base_chain, is_leaving = chain, _TRACE_OUTPUT_DEVICE in attributes
                verdict = read_attributes(attributes.get(_TRACE_VERDICT, b"")).get(_VERDICT_CODE)
                if _DROP in (verdict, attributes.get(_TRACE_POLICY)):
                    return Dropper(FAMILIES.get(family, str(family)), table, base_chain, chain, is_leaving)
    return None
