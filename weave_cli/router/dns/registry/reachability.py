"""Which of a name's addresses a container reaches, by the subnets that it has interfaces in. Pure."""

from __future__ import annotations

from collections.abc import Collection, Sequence

from weave_cli.base.names import EXTERN_OWNER
from weave_cli.net.addresses import Cidr
from weave_cli.router.dns.registry.entries import Entry

#: Networks without host bits; empty for an client that is not known.
Subnets = tuple[Cidr, ...]


def without_unreachable(
    entries: Sequence[Entry], subnets: Subnets, *, local: Collection[Cidr], isolated: Collection[Cidr]
) -> Sequence[Entry]:
    """The entries on networks of the client, and addresses outside, which are reached by a router.

    All of them if none is on a network of the subnets: there may be a route that we do not know of.

    local: subnets of networks of this host only. isolated: those of isolated networks of all hosts, which may
    be part of a larger subnet of another network.
    """
    shared = [subnet for subnet in subnets if subnet not in local]

    def is_direct(entry: Entry) -> bool:
        if entry.local_subnet is not None:
            return entry.local_subnet in subnets
        around = [subnet for subnet in (*shared, *isolated) if entry.address in subnet.network]
        return bool(around) and max(around, key=lambda subnet: subnet.prefix_len) in shared

    judged = [(entry, is_direct(entry)) for entry in entries]
    if not any(direct for _, direct in judged):
        return entries
    return [entry for entry, direct in judged if direct or entry.container_id == EXTERN_OWNER]
