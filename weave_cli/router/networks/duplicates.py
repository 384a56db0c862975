"""Finds addresses that several hosts use, and shared networks whose subnets overlap. No I/O.

Hosts that are apart cannot prevent either: they may define one subnet twice, or one of them may have taken
over the other's addresses. Each host derives both from gossip, so all of them come to the same result.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Iterator, Mapping
from contextlib import suppress
from typing import Final, NamedTuple

from weave_cli.base.constants import BRIDGE, MESH_NETWORK
from weave_cli.base.errors import UsageError
from weave_cli.base.peer_names import PeerName
from weave_cli.net.addresses import Cidr, parse_any_cidr
from weave_cli.net.container_isolation import KEY_PREFIX
from weave_cli.net.network_definition import Definition, read_subnet
from weave_cli.net.networks import derive_isolated_network
from weave_cli.router.dns.records.table import NetworkContainer, RecordTable
from weave_cli.router_api.report.address_conflicts import NetworkOverlap
from weave_cli.router_api.report.networks import HostExposure

#: In container records, the ID of an isolated network is this prefix followed by its key.
_ISOLATED_ID: Final = "key:"
_SHARED_IDS: Final = (f"{_ISOLATED_ID}name:", f"{_ISOLATED_ID}{KEY_PREFIX}")


class Use(NamedTuple):
    """An address of a running container, or of an exposed host."""

    address: int
    host: PeerName
    network: str
    is_allocated: bool
    """Whether the address should come from the allocator, and therefore be unique across networks."""
    container: str = ""
    container_id: str = ""
    bridge: str = ""
    """Empty for an exposed host."""
    is_automatic: bool = False
    """Whether the container gets another address when it restarts without this one."""


def list_duplicates(uses: Collection[Use]) -> list[list[Use]]:
    """Group the uses of each address that is on more than one host, by ascending address."""
    groups: dict[tuple[int, str], list[Use]] = defaultdict(list)
    for use in sorted(uses):
        groups[use.address, "" if use.is_allocated else use.bridge].append(use)
    by_users: dict[frozenset[tuple[PeerName, str]], list[Use]] = {}
    for group in groups.values():
        if len({use.host for use in group}) > 1:
            # An IPv6 address follows from the IPv4 address, and the same fix replaces both.
            by_users.setdefault(frozenset((use.host, use.container_id) for use in group), group)
    return list(by_users.values())


def list_suspects(
    records: RecordTable | None,
    exposures: Mapping[PeerName, Mapping[str, HostExposure]],
    whole: Cidr | None,
) -> set[Use]:
    """The uses of all addresses that may be duplicates. whole: the address range."""
    uses = set(_list_exposed(exposures, whole))
    if records is not None:
        for address in {*records.list_repeated_addresses(), *(use.address for use in uses)}:
            members = (member for member in records.find_address(address) if _is_shared(member))
            for member in members:
                with suppress(UsageError):  # another host sent an invalid key
                    uses.add(_to_use(address, member, whole))
    return uses


def _is_shared(member: NetworkContainer) -> bool:
    return not member.stored.is_former and not member.endpoint.is_local


def _to_use(address: int, member: NetworkContainer, whole: Cidr | None) -> Use:
    endpoint = member.endpoint
    if endpoint.is_isolated:
        bridge = derive_isolated_network(endpoint.network_id.removeprefix(_ISOLATED_ID)).bridge
        is_allocated = endpoint.network_id.startswith(_SHARED_IDS)
    else:
        bridge = BRIDGE
        is_allocated = whole is not None and address in whole.network
    is_attached = not endpoint.network_name
    return Use(
        address=address,
        host=member.stored.origin,
        network=endpoint.network_name or MESH_NETWORK,
        is_allocated=is_allocated,
        container=member.stored.record.name,
        container_id=member.stored.record.id,
        bridge=bridge,
        is_automatic=is_allocated and not is_attached and not endpoint.is_fixed,
    )


def _list_exposed(
    exposures: Mapping[PeerName, Mapping[str, HostExposure]], whole: Cidr | None
) -> Iterator[Use]:
    """Outside the allocator's addresses, hosts may share one on purpose, such as a gateway's."""
    for host, networks in exposures.items():
        for network, exposure in networks.items():
            for text in exposure["addresses"]:
                with suppress(UsageError):
                    address = parse_any_cidr(text).address
                    if network != MESH_NETWORK or (whole is not None and address in whole.network):
                        yield Use(address, host, network, is_allocated=True)


def list_overlaps(networks: Mapping[str, Definition]) -> list[NetworkOverlap]:
    """The shared networks that overlap another one, each with one that it overlaps."""
    subnets = {name: read_subnet(row.subnet).network for name, row in networks.items() if not row.is_removed}
    overlaps: list[NetworkOverlap] = []
    outer = ""
    # Subnets are nested or disjoint, so each follows the largest one that contains it.
    for name in sorted(subnets, key=lambda name: (subnets[name].start, -subnets[name].size, name)):
        if not outer or not subnets[outer].overlaps(subnets[name]):
            outer = name
            continue
        older, newer = sorted((outer, name), key=lambda name: (networks[name].version, name))
        overlaps.append(
            {
                "Network": newer,
                "Subnet": networks[newer].subnet,
                "OtherNetwork": older,
                "OtherSubnet": networks[older].subnet,
            }
        )
    return overlaps
