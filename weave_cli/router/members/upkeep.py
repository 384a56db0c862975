"""Reclaims the addresses of revoked hosts, and tells the mesh node where absent members may be."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Set
from contextlib import suppress
from typing import Final

from weave_cli.base.backoff import Backoff
from weave_cli.base.errors import WeaveError
from weave_cli.base.host_port import host_of, join_host_port
from weave_cli.base.peer_names import PeerName, format_peer_name
from weave_cli.daemon.tasks import Tasks
from weave_cli.host.system.own_addresses import is_own_address
from weave_cli.net.addresses import is_ipv6
from weave_cli.router.context import RouterContext
from weave_cli.router.ipam.allocator import Allocator
from weave_cli.router.members.records import Profile
from weave_cli.router.members.roster import Roster
from weave_cli.router.mesh.dialling.candidates import MemberAddresses
from weave_cli.router.peers.configured_peers import resolve_targets
from weave_cli.router.peers.subsystem import PeersSubsystem

log = logging.getLogger(__name__)

#: The mesh must have been unchanged for this long, so that the gossip of hosts that returned has arrived.
_STABLE_S: Final = 2.0
_MAX_INTERVAL_S: Final = 60.0


class Upkeep:
    def __init__(
        self, context: RouterContext, roster: Roster, peers: PeersSubsystem, allocator: Allocator | None
    ) -> None:
        self._context = context
        self._roster = roster
        self._peers = peers
        self._allocator = allocator
        self._tasks = Tasks("cannot forget a revoked host")
        self._timer: asyncio.TimerHandle | None = None
        self._backoff = Backoff(_STABLE_S, _MAX_INTERVAL_S)
        self._is_stopped = False
        self._seen_roster_changes = -1
        #: Hosts that had no addresses when they were last in the mesh.
        self._without_range: set[PeerName] = set()

    def changed(self) -> None:
        """Schedule a check after the roster or the topology has changed."""
        if self._allocator is not None:
            self._without_range.update(self._context.node.map_uids())
            self._without_range -= self._list_owners()
        self._peers.set_revoked(self._list_revoked() if self._roster.revocations else frozenset())
        if self._peers.is_listening and self._roster.changes != self._seen_roster_changes:
            self._seen_roster_changes = self._roster.changes
            self._seek_members()  # at once, so that a host that has left or was revoked is not dialled
        self._backoff.reset()
        self._schedule()

    def stop(self) -> None:
        self._is_stopped = True
        if self._timer:
            self._timer.cancel()

    def list_awaited(self) -> set[PeerName]:
        """The absent hosts that may have received addresses from a revoked host without our knowledge."""
        without_range = self._list_without_range() & self._list_names()
        names = (self._list_owners() - self._list_revoked()) | without_range
        return {name for name in names if not self._context.node.is_known(name)}

    def list_present(self) -> set[PeerName] | None:
        """The peers that are in the mesh, own addresses or have a lease; None without an allocator."""
        return {*self._context.node.map_uids(), *self._list_owners()} if self._allocator else None

    def forget(self, ips: Set[str]) -> None:
        """Remove the targets at these addresses."""

        async def resolve_and_forget() -> None:
            targets, _ = await resolve_targets(self._peers.targets.wanted())
            self._peers.targets.forget([t.text for t in targets if ips & {*map(host_of, t.addresses)}])

        self._tasks.start(resolve_and_forget())

    def _has_work(self) -> bool:
        """False in a mesh whose hosts share only a password: each has the targets that its user chose."""
        return not self._is_stopped and bool(self._roster.admissions or self._roster.revocations)

    def _schedule(self) -> None:
        if self._timer:
            self._timer.cancel()
        if self._has_work():
            self._timer = asyncio.get_running_loop().call_later(self._backoff.delay_s, self._review)

    def _review(self) -> None:
        if not self._peers.is_listening:  # no member has had a chance to connect
            self._schedule()
            return
        self._backoff.grow()
        self._schedule()  # first, so that an error does not end the reviews
        timer = self._timer
        self._without_range = self._list_without_range()
        is_reclaiming = self._roster.is_member and self._reclaim()
        is_seeking = self._seek_members()
        if timer and not (is_reclaiming or is_seeking):
            timer.cancel()
        self._context.pump.run()

    def _list_owners(self) -> set[PeerName]:
        """The other hosts that own addresses, and the ephemeral ones, whose leases must be ended."""
        return set(self._peers.contacts.owners())

    def _list_without_range(self) -> set[PeerName]:
        """The hosts that had no addresses, except ephemeral ones that have since been removed."""
        allocator = self._allocator
        return {name for name in self._without_range if allocator and not allocator.lease.is_removed(name)}

    def _list_names(self) -> set[PeerName]:
        return self._roster.list_names(self.list_present())

    def _list_active(self) -> list[Profile]:
        """The members that have not left or been removed."""
        profiles = self._roster.profiles
        keys = self._roster.list_active(self.list_present())
        return [profiles[key] for key in keys if key in profiles]

    def _list_revoked(self) -> set[PeerName]:
        """Return the peer names of revoked hosts, except those that members use.

        A host that was reset and invited again has its former name.
        """
        revoked = {name for revocation in self._roster.revocations for name in revocation.names}
        return (revoked | self._list_locked_out()) - self._list_names()

    def _list_locked_out(self) -> set[PeerName]:
        """The hosts that a revoked one has admitted too late. They may have fetched reserves meanwhile."""
        roster = self._roster
        revoked = {key for revocation in roster.revocations for key in revocation.keys}
        return {
            profile.name
            for key, profile in roster.profiles.items()
            if key not in roster.trusted
            if any(admission.signer in revoked for admission in roster.admissions.get(key, ()))
        }

    def _reclaim(self) -> bool:
        """Take over the ranges of revoked hosts if that falls to us. Returns whether there are any.

        An absent host may have received a part of them, or be on the other side of a partition and decide
        the same. So this waits for such hosts, and then the owner with the lowest name acts.
        """
        node = self._context.node
        allocator = self._allocator
        if allocator is None or not (revoked := self._list_revoked() & self._list_owners()):
            return False
        candidates = {entry.peer for entry in allocator.view().entries if entry.peer} - revoked
        candidates = candidates or set(filter(node.is_known, self._list_names()))
        if not self.list_awaited() and min(candidates, default=None) == self._context.name:
            for name in map(format_peer_name, sorted(revoked)):
                with suppress(WeaveError):  # it is still in the topology, or its lease has too few voters
                    if gained := allocator.departures.take_over(
                        name, self._context.clock(), find_refusal=lambda _: ""
                    ):
                        log.info("reclaimed %d addresses of the revoked host %s", gained, name)
        return True

    def _seek_members(self) -> bool:
        """Give the members' addresses to the mesh node, which dials them. Returns whether any is absent."""
        context = self._context
        is_seeking = self._has_work() and self._roster.is_member and context.options.discovery
        profiles = self._list_active() if is_seeking else []
        names: dict[str, set[PeerName]] = {}
        for profile in profiles:
            is_present = context.node.is_known(profile.name)
            for ip in profile.addresses:
                if is_present or not is_own_address(ip):  # that check reads all devices
                    names.setdefault(join_host_port(ip, context.options.port), set()).add(profile.name)
        alternatives = {address for profile in profiles for address in self._list_alternatives(profile)}
        members = MemberAddresses(names=names, awaited=self.list_awaited(), alternatives=alternatives)
        context.node.set_members(members, context.clock())
        return not all(context.node.is_known(profile.name) for profile in profiles)

    def _list_alternatives(self, profile: Profile) -> list[str]:
        """The member's other addresses, if its last connection used one of its IPv4 addresses."""
        last = self._peers.contacts.find_address(profile.name)
        if last not in profile.addresses or is_ipv6(last):
            return []
        return [join_host_port(ip, self._context.options.port) for ip in profile.addresses if ip != last]
