"""Query nftables, and thereby iptables-nft, through netlink: list chains and trace dropped packets.

See `nf_tables_trace.c` in the kernel, and "meta nftrace" in nft(8).
"""

from __future__ import annotations

import errno
import socket
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from typing import Any, Final, NamedTuple

from weave_cli.base.error_codes import Code
from weave_cli.base.errors import HostError, describe_error
from weave_cli.host.firewall.probe_results import DroppingChain, is_iptables_table
from weave_cli.host.netlink.ip_sockets import family_of, pack_ip
from weave_cli.host.netlink.links import NEEDS_ROOT
from weave_cli.host.netlink.netlink_socket import (
    MAX_DATAGRAM_SIZE,
    list_objects,
    open_events,
    read_attributes,
    read_text,
    split_messages,
)
from weave_cli.net.addresses import is_ipv6

#: From `enum nf_inet_hooks`.
PREROUTING: Final = 0
INPUT: Final = 1
FORWARD: Final = 2
OUTPUT: Final = 3

#: The NFPROTO_* values, with their names in nft(8).
FAMILIES: Final = {1: "inet", 2: "ip", 3: "arp", 5: "netdev", 7: "bridge", 10: "ip6"}

#: Docker's table in each family with `firewall-backend` nftables. Its rules affect only Docker's bridges.
_DOCKER_TABLE: Final = "docker-bridges"
#: That table has one chain for each bridge, named by this prefix and the bridge's name.
DOCKER_BRIDGE_CHAIN: Final = "filter-forward-out__"
#: See gateway_isolation.py. Its rules affect only docker_gwbridge.
GATEWAY_TABLE: Final = "weave-gateway"

NETLINK_NETFILTER = 12
NFNLGRP_NFTABLES = 7
_NFNLGRP_NFTRACE = 9
SUBSYSTEM: Final = 10
# From `enum nf_tables_msg_types`.
NEW_TABLE: Final = SUBSYSTEM << 8
DELETE_TABLE: Final = SUBSYSTEM << 8 | 2
NEW_CHAIN: Final = SUBSYSTEM << 8 | 3
GET_CHAINS: Final = SUBSYSTEM << 8 | 4
NEW_RULE: Final = SUBSYSTEM << 8 | 6
GET_RULES: Final = SUBSYSTEM << 8 | 7
DELETE_RULE: Final = SUBSYSTEM << 8 | 8
END_OF_TRANSACTION: Final = SUBSYSTEM << 8 | 15
# From `enum nft_rule_attributes`.
RULE_TABLE: Final = 1
RULE_CHAIN: Final = 2
RULE_HANDLE: Final = 3
RULE_EXPRESSIONS: Final = 4
# From `enum nft_chain_attributes` and `enum nft_hook_attributes`.
_CHAIN_TABLE = 1
_CHAIN_NAME = 3
_CHAIN_HOOK = 4
_CHAIN_TYPE = 7
_HOOK_NUMBER = 1
_NO_NFTABLES: Final = (errno.EPROTONOSUPPORT, errno.EINVAL, errno.EOPNOTSUPP)
_NO_HOOK: Final = -1
_OWN_TABLE: Final = "weave-trace"
_TRACE_PRIORITY: Final = -450  # before everything, including defragmentation at -400
# From `enum nft_trace_attributes`.
_TRACE_TABLE = 1
_TRACE_CHAIN = 2
_TRACE_VERDICT = 5
_TRACE_PACKET = 8
_TRACE_OUTPUT_DEVICE = 12
_TRACE_POLICY = 16
_VERDICT_CODE: Final = 1
_DROP: Final = b"\0\0\0\0"
_META_NFTRACE: Final = 12
_NETWORK_HEADER: Final = 1


class BaseChain(NamedTuple):
    """A chain attached to a hook. `kind` is filter, nat or route."""

    family: str
    table: str
    name: str
    kind: str
    hook: int


def list_base_chains() -> list[BaseChain]:
    """Return this namespace's base chains, except those for Docker's bridges. Empty without nftables."""
    ignored = (_DOCKER_TABLE, GATEWAY_TABLE)
    return [chain for chain in _read_chains() if chain.hook != _NO_HOOK and chain.table not in ignored]


def has_docker_table(family: str) -> bool:
    """Whether Docker has its own table in this family, such as `ip6`."""
    return any(chain.table == _DOCKER_TABLE and chain.family == family for chain in _read_chains())


def list_docker_bridges() -> list[str]:
    """Return the bridges of Docker's networks if Docker uses nftables rather than iptables."""
    return [
        chain.name.removeprefix(DOCKER_BRIDGE_CHAIN)
        for chain in _read_chains()
        if chain.table == _DOCKER_TABLE and chain.name.startswith(DOCKER_BRIDGE_CHAIN)
    ]


def list_chain_names(family: str, table: str) -> list[str]:
    """Return the names of a table's chains; empty if there is no such table."""
    return [chain.name for chain in _read_chains() if (chain.family, chain.table) == (family, table)]


def _read_chains() -> Iterator[BaseChain]:
    """Yield all chains, including those without a hook. Raises HostError."""
    try:
        bodies = list_objects(GET_CHAINS, bytes(4), NETLINK_NETFILTER)
    except OSError as error:
        if error.errno in _NO_NFTABLES:
            return
        raise HostError(
            f"cannot read the firewall rules: {describe_error(error)}",
            hint=NEEDS_ROOT if isinstance(error, PermissionError) else None,
            code=Code.FIREWALL,
        ) from error
    for body in bodies:
        attributes = read_attributes(body[4:])  # after struct nfgenmsg
        hook = read_attributes(attributes.get(_CHAIN_HOOK, b"")).get(_HOOK_NUMBER)
        yield BaseChain(
            family=FAMILIES.get(body[0], ""),
            table=read_text(attributes.get(_CHAIN_TABLE)),
            name=read_text(attributes.get(_CHAIN_NAME)),
            kind=read_text(attributes.get(_CHAIN_TYPE)),
            hook=_NO_HOOK if hook is None else int.from_bytes(hook, "big"),
        )


def has_foreign_filter() -> bool:
    """Whether a table created by neither iptables nor Docker filters forwarded packets."""
    return any(
        chain.hook == FORWARD and chain.family in ("inet", "ip", "bridge")
        for chain in list_base_chains()
        if not is_iptables_table(chain.family, chain.table)
    )


@contextmanager
def tracing(source: str, destination: str, *, hook: str = "prerouting") -> Iterator[socket.socket]:
    """Enable tracing of packets between the addresses, for `find_dropping_chain`. Raises OSError.

    For packets that this host sends, `hook` must be `output`.
    """
    # Slow to import, and only needed once a probe has been dropped.
    from pyroute2.netlink.exceptions import NetlinkError
    from pyroute2.nftables.expressions import genex
    from pyroute2.nftables.main import NFTables

    load_true = genex("immediate", {"DREG": 1, "DATA": {"attrs": [("NFTA_DATA_VALUE", b"\1")]}})
    trace = genex("meta", {"KEY": _META_NFTRACE, "SREG": 1})
    addresses = [pack_ip(source), pack_ip(destination)]
    family = int(family_of(source))  # NFPROTO_* and AF_* have the same values
    offset = 8 if is_ipv6(source) else 12  # of the addresses in the header
    matches: list[Any] = []
    for number, address in enumerate(addresses):
        payload = {
            "DREG": 1,
            "BASE": _NETWORK_HEADER,
            "OFFSET": offset + number * len(address),
            "LEN": len(address),
        }
        equal = {"SREG": 1, "OP": 0, "DATA": {"attrs": [("NFTA_DATA_VALUE", address)]}}
        matches += (genex("payload", payload), genex("cmp", equal))
    with open_events(_NFNLGRP_NFTRACE, NETLINK_NETFILTER) as events, NFTables(nfgen_family=family) as nft:
        try:
            nft.begin()
            nft.table("add", name=_OWN_TABLE)
            nft.chain("add", table=_OWN_TABLE, name="trace", hook=hook, priority=_TRACE_PRIORITY, policy=1)
            nft.rule("add", table=_OWN_TABLE, chain="trace", expressions=(matches, [load_true, trace]))
            nft.commit()
            yield events
        except NetlinkError as error:
            raise OSError(error.code, str(error)) from error
        finally:
            with suppress(NetlinkError):
                nft.table("del", name=_OWN_TABLE)


def find_dropping_chain(events: socket.socket) -> DroppingChain | None:
    """Return the chain that dropped one of the packets traced so far; None if none was dropped."""
    base_chain = ""
    is_leaving = False
    with suppress(BlockingIOError):
        while True:
            for _, _, body in split_messages(events.recv(MAX_DATAGRAM_SIZE)):
                family = body[0]
                attributes = read_attributes(body[4:])  # after struct nfgenmsg
                table, chain = (read_text(attributes.get(kind)) for kind in (_TRACE_TABLE, _TRACE_CHAIN))
                if _TRACE_PACKET in attributes:  # sent once per base chain, at its first rule or policy
                    base_chain = chain
                    is_leaving = _TRACE_OUTPUT_DEVICE in attributes
                verdict = read_attributes(attributes.get(_TRACE_VERDICT, b"")).get(_VERDICT_CODE)
                if _DROP in (verdict, attributes.get(_TRACE_POLICY)):
                    return DroppingChain(
                        FAMILIES.get(family, str(family)),
                        table,
                        base_chain,
                        chain,
                        is_leaving,
                        verdict != _DROP,
                    )
    return None
