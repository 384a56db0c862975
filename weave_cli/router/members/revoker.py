"""Revokes hosts, and cuts off those that any member has revoked."""

from __future__ import annotations

import logging
from collections.abc import Sequence

from weave_cli.base.errors import RouterError, StoreError
from weave_cli.base.escaping import escape_line
from weave_cli.net.join_advice import describe_revocation
from weave_cli.router.context import RouterContext
from weave_cli.router.datapath.subsystem import DataPathSubsystem
from weave_cli.router.ipam.allocator import Allocator
from weave_cli.router.members.channel import MemberChannel
from weave_cli.router.members.gate import MemberGate
from weave_cli.router.members.invited_targets import list_revoked_targets, match_inviter
from weave_cli.router.members.listing import plan_revocation
from weave_cli.router.members.roster import Roster
from weave_cli.router.members.storage import MemberFile
from weave_cli.router.members.upkeep import Upkeep
from weave_cli.router.peers.subsystem import PeersSubsystem
from weave_cli.router_api.members import RevocationPlan

log = logging.getLogger(__name__)


class Revoker:
    """Serves `weave revoke`. Call `follow_roster` after each change of the roster or the connections."""

    def __init__(
        self,
        context: RouterContext,
        file: MemberFile,
        channel: MemberChannel,
        gate: MemberGate,
        upkeep: Upkeep,
        *,
        peers: PeersSubsystem,
        datapath: DataPathSubsystem,
        allocator: Allocator | None,
        has_two_passwords: bool,
    ) -> None:
        self._context = context
        self._file = file
        self._roster = file.roster
        self._channel = channel
        self._gate = gate
        self._upkeep = upkeep
        self._peers = peers
        self._datapath = datapath
        self._allocator = allocator
        self._has_two_passwords = has_two_passwords
        self._seen_revocations = len(self._roster.revocations)

    def follow_roster(self) -> None:
        """Stop dialling revoked hosts, and expel those of new revocations."""
        roster = self._roster
        if roster.revocations and roster.is_member and self._peers.is_listening:
            self._forget_revoked_targets()
        if new := roster.revocations[self._seen_revocations :]:
            self._seen_revocations = len(roster.revocations)
            self._expel({key for revocation in new for key in revocation.keys})

    def revoke(self, host: str, *, force: bool, dry_run: bool) -> RevocationPlan:
        """Revoke the host, unless that would cut off others without `force`."""
        check_member(self._roster, self._context)
        if self._has_two_passwords:
            raise RouterError("this host has two passwords; first finish the password change on all hosts")
        node = self._context.node
        hosts = (
            {entry.peer: entry.nickname for entry in self._allocator.view().entries}
            if self._allocator
            else {}
        )
        hosts |= {peer.name: peer.nickname for peer in node.peers()}
        present = self._upkeep.list_present()
        keys, names, plan = plan_revocation(
            self._roster,
            host,
            hosts,
            self._upkeep.list_awaited(),
            present,
            connected=self._gate.list_keys(),
            responding=[peer for peer in node.peers() if peer.name not in self._peers.monitor.silent],
        )
        if not dry_run and (force or not plan["cutOff"]):
            revised = self._roster.copy()
            self._commit_revocation(revised, revised.revoke(keys, names, present))
            plan["isDone"] = True
        return plan

    def _commit_revocation(self, revised: Roster, records: Sequence[str]) -> None:
        """Store a revocation, and then apply it.

        A revocation cannot be undone, so it takes effect only once it is on the disk.
        """
        outcome = "nothing was revoked"
        try:
            self._context.pump.run_for_caller()
            self._file.write(revised)
            outcome = "the host is revoked here, but other hosts learn of it only when this is fixed"
            self._channel.publish(self._roster.merge(records))
            self._context.pump.run_for_caller()
        except StoreError as error:
            raise StoreError(f"{outcome}: {error.message}", hint=error.hint) from error

    def _expel(self, keys: set[str]) -> None:
        """Close the connections and tunnels of hosts that are no longer members, and stop dialling them."""
        roster = self._roster
        profiles = [roster.profiles[key] for key in keys if key in roster.profiles]
        for profile in profiles:
            log.info("%s was revoked", escape_line(profile.nickname))
        ips = self._gate.expel() | {ip for profile in profiles for ip in profile.addresses}
        for ip in ips:
            self._datapath.core.connections.expel_host(ip, is_revoked=True)
        if roster.is_member:
            # Hosts behind one NAT share an address, and a host that was invited again has its former one.
            kept = {ip for key, p in roster.profiles.items() if key in roster.members for ip in p.addresses}
            self._upkeep.forget(ips - kept - self._gate.list_addresses())
            self._channel.compare_with(connection.remote for connection in self._context.node.connections())

    def _forget_revoked_targets(self) -> None:
        """Remove the targets that invitations have added for revoked hosts. The targets must be loaded."""
        targets = self._peers.targets
        find_peer = self._peers.finder.find_peer
        keys = dict(targets.invited)
        if (given := self._context.options.peers) and not self._file.is_dialled:
            keys |= match_inviter(self._roster, given[0], find_peer)  # the token's address comes first
        revoked = list_revoked_targets(self._roster, keys, find_peer)
        if forgotten := [target for target in revoked if target in targets.wanted()]:
            log.info("no longer dialling %s, because its host was revoked", ", ".join(forgotten))
            targets.forget(forgotten)


def check_member(roster: Roster, context: RouterContext) -> None:
    """Raise RouterError if this host was revoked."""
    if not roster.is_member:
        raise RouterError(describe_revocation(context.limit.names))
