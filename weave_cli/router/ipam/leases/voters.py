"""Chooses the voters of this host's lease (docs/protocol/leases.md#voters). No I/O.

Each lease names its own voters. If all hosts voted, those that join one side of a partition could make that
side a majority.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, field

from weave_cli.base.peer_names import PeerName
from weave_cli.router.ipam.leases.messages import Lease
from weave_cli.router.ipam.leases.table import LeaseTable


@dataclass(slots=True)
class VoterChoice:
    """Prefers permanent hosts as voters, because ephemeral ones may all be destroyed at once."""

    us: PeerName
    table: LeaseTable
    is_reachable: Callable[[PeerName], bool]
    #: The permanent hosts that have offered to vote. Go routers never do.
    offers: set[PeerName] = field(default_factory=set)

    def plan(self, lease: Lease, *, is_known_chosen: bool, expects_offers: bool) -> Lease:
        """An empty lease with the voters that follow those of `lease`.

        Voters are replaced in two steps, so that any two majorities share a voter. The first lease names
        both groups. Only when that one is known to be chosen may the next one drop the former group.
        """
        if lease.former and not is_known_chosen:
            return Lease(voters=lease.voters, former=lease.former)
        wanted = self._choose(lease.voters, expects_offers=expects_offers)
        return Lease(voters=wanted, former=lease.voters if wanted != lease.voters else frozenset())

    def _choose(self, current: frozenset[PeerName], *, expects_offers: bool) -> frozenset[PeerName]:
        owners = self.table.owners()
        if not owners:  # the ring is not known yet
            return current
        # A current voter stays while it is unreachable, but a new one must be reachable.
        candidates = {owner for owner in owners - {self.us} if owner in current or self.is_reachable(owner)}
        ephemeral = set(filter(self.table.is_ephemeral, candidates))
        if permanent := (candidates - ephemeral) & (current | self.offers):
            return frozenset(permanent)
        if expects_offers and not current and not ephemeral:
            return current  # new neighbours may yet offer to vote, or know a lease that this host has lost
        return frozenset({self.us, *ephemeral})

    def list_awaited(self, lease: Lease) -> set[PeerName]:
        """The other voters that are unreachable. If all seem reachable, any of them may be the silent one."""
        others = self.table.select_voting(lease.voters | lease.former) - {self.us}
        unreachable = others - self.table.list_reachable(lease)
        return unreachable or others
