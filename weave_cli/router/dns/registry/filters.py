"""Filters that choose which of a name's addresses a client gets. No I/O."""

from __future__ import annotations

import re
from collections.abc import Callable, Collection, Container, Iterable, Sequence
from typing import Final

from weave_cli.base.constants import EXTERN_OWNER
from weave_cli.base.peer_names import PeerName
from weave_cli.net.addresses import Cidr
from weave_cli.router.dns.registry.entries import NameEntry

#: The subnets of a client's interfaces, without host bits; empty for an unknown client.
Subnets = tuple[Cidr, ...]

_CONTAINER_ID: Final = re.compile(r"[0-9a-f]{64}")


def without_ambiguous(
    entries: Sequence[NameEntry],
    find_address: Callable[[int], Sequence[NameEntry]],
    us: PeerName,
    silent: Collection[PeerName],
) -> Sequence[NameEntry]:
    """Drop remote entries whose address is also used, on another host, by a container without this name.

    `entries` are all entries of one name, and `find_address` returns all entries with an address.
    Containers of `silent` peers do not count, as they may have been replaced.
    """

    def is_ambiguous(entry: NameEntry) -> bool:
        return entry.origin != us and any(
            other.origin != entry.origin
            and other.origin not in silent
            and _CONTAINER_ID.fullmatch(other.container_id)
            and _CONTAINER_ID.fullmatch(entry.container_id)
            and all(other.container_id != named.container_id for named in entries)
            for other in find_address(entry.address)
        )

    return [entry for entry in entries if not is_ambiguous(entry)]


def without_unreachable(
    entries: Sequence[NameEntry], subnets: Subnets, *, local: Collection[Cidr], isolated: Collection[Cidr]
) -> Sequence[NameEntry]:
    """Keep the entries on the client's networks, and external addresses, which are reached by a gateway.

    If no entry is on one of the client's networks, keep all: there may be a route that we do not know of.

    `local` are the subnets of networks that exist only on this host. `isolated` are those of isolated
    networks that span all hosts; they may lie inside another network's larger subnet.
    """
    shared = [subnet for subnet in subnets if subnet not in local]

    def is_direct(entry: NameEntry) -> bool:
        if entry.local_subnet is not None:
            return entry.local_subnet in subnets
        containing = [subnet for subnet in (*shared, *isolated) if entry.address in subnet.network]
        return bool(containing) and max(containing, key=lambda subnet: subnet.prefix_len) in shared

    classified = [(entry, is_direct(entry)) for entry in entries]
    if not any(direct for _, direct in classified):
        return entries
    return [entry for entry, direct in classified if direct or entry.container_id == EXTERN_OWNER]


def without_silent(entries: Iterable[NameEntry], silent: Container[PeerName]) -> list[NameEntry]:
    """Drop the container and host addresses of unresponsive peers, but keep their external addresses."""
    return [entry for entry in entries if entry.container_id == EXTERN_OWNER or entry.origin not in silent]
