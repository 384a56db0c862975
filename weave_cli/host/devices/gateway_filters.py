"""Binds a container's port on docker_gwbridge to its own addresses, because all networks share that bridge.

Docker sets the addresses before it brings the interface up. They are read from the container at that moment,
and recorded in the port's alias, so the container cannot change them later, and they end with the port.
"""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress
from typing import Final

from weave_cli.base.errors import UsageError
from weave_cli.host.devices.container_links import read_peer_addresses
from weave_cli.host.devices.frame_fields import (
    ARP_IS_FOR_IPV4,
    ARP_SENDER_ADDRESS,
    ARP_SENDER_MAC,
    DESTINATION_MAC,
    IPV4_SOURCE,
    IPV6_SOURCE,
    IS_ARP,
    IS_IPV4,
    IS_IPV6,
    IS_MULTICAST,
    LINK_LOCAL,
    SOURCE_MAC,
)
from weave_cli.host.devices.frame_rules import PASS, Field, Rules, any_of, require, when
from weave_cli.host.devices.role_filters import (
    FROM_CONTAINER,
    TO_CONTAINER,
    derive_link_local,
    make_discovery_rules,
)
from weave_cli.host.devices.tc_bpf import Filters, add_qdisc, attach_filters, remove_filter
from weave_cli.host.netlink.endpoint_requests import set_alias
from weave_cli.host.netlink.links import Link, find_peer_link
from weave_cli.net.addresses import Cidr, Cidr6, parse_any_cidr

_ALIAS_PREFIX: Final = "weave-gateway:"


def bind_port(port: Link) -> bool:
    """Filter the port, unless it has an alias or its addresses are unknown. Raises HostError or OSError.

    Returns whether the filters went into a qdisc that the port already had, which may not hold all of them.
    """
    if port.alias or not port.has_carrier or (peer := find_peer_link(port)) is None:
        return False
    # Docker assigns one address of each family.
    first = {cidr.BITS: str(cidr) for cidr in reversed(read_peer_addresses(port.name))}
    alias = " ".join((_ALIAS_PREFIX, peer.mac, *first.values()))
    if not first:
        return False
    had_qdisc = not add_qdisc(port.index)
    attach_filters(port.index, describe_gateway_filters(alias), replaces=True)
    set_alias(port.name, alias)
    return had_qdisc


def release_port(port: Link) -> None:
    """Undo `bind_port`. Raises OSError."""
    if filters := describe_gateway_filters(port.alias):
        set_alias(port.name, "")
        for slot in filters:
            remove_filter(port.index, slot)


def describe_gateway_filters(alias: str) -> Filters:
    """Return the filters of the port with this alias; none unless `bind_port` has set it."""
    with suppress(ValueError, UsageError):
        prefix, mac_text, *texts = alias.split()
        if prefix == _ALIAS_PREFIX:
            mac = int(mac_text.replace(":", ""), 16)
            return {
                # A bridge floods the frames for a container that has been silent for five minutes.
                TO_CONTAINER: (require(any_of(DESTINATION_MAC.equals(mac), IS_MULTICAST)),),
                FROM_CONTAINER: _make_source_rules(mac, list(map(parse_any_cidr, texts))),
            }
    return {}


def _make_source_rules(mac: int, cidrs: Sequence[Cidr]) -> Rules:
    cidrs4 = [cidr for cidr in cidrs if not isinstance(cidr, Cidr6)]
    cidrs6 = [cidr for cidr in cidrs if isinstance(cidr, Cidr6)]
    # A container that has turned IPv6 off does not show the bridge's subnet, but can still send raw packets.
    has_subnet6 = any(cidr.address not in LINK_LOCAL.network for cidr in cidrs6)
    cidrs6.append(Cidr6(derive_link_local(mac), LINK_LOCAL.prefix_len if has_subnet6 else 0))
    discovery = make_discovery_rules(mac, [cidr.address for cidr in cidrs6])
    return (
        require(SOURCE_MAC.equals(mac)),
        when(IS_IPV4, *_forbid_neighbours(IPV4_SOURCE, cidrs4), PASS),
        when(IS_IPV6, *_forbid_neighbours(IPV6_SOURCE, cidrs6), *discovery, PASS),
        require(IS_ARP, ARP_IS_FOR_IPV4, ARP_SENDER_MAC.equals(mac)),
        *_forbid_neighbours(ARP_SENDER_ADDRESS, cidrs4),
    )


def _forbid_neighbours(source: Field, cidrs: Sequence[Cidr]) -> Rules:
    """Addresses outside the bridge's subnets pass: a VPN container routes them, and uses its own in ARP."""
    return [when(source.is_in(cidr), require(source.equals(cidr.address))) for cidr in cidrs]
