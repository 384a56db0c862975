"""Builds the membership of an encrypted mesh, and keeps this host's own profile up to date."""

from __future__ import annotations

from pathlib import Path
from typing import Final

from weave_cli.base.peer_names import format_peer_name
from weave_cli.base.secret_files import MEMBERS_FILE
from weave_cli.host.system.own_addresses import find_default_source, list_external_ipv4, list_external_ipv6
from weave_cli.router.context import RouterContext, Subsystem
from weave_cli.router.datapath.subsystem import DataPathSubsystem
from weave_cli.router.ipam.subsystem import IpamSubsystem
from weave_cli.router.members.channel import CHANNEL, MemberChannel
from weave_cli.router.members.gate import MemberGate
from weave_cli.router.members.invited_targets import recall_dialled
from weave_cli.router.members.inviter import Inviter
from weave_cli.router.members.listing import list_members
from weave_cli.router.members.records import MAX_ADDRESSES
from weave_cli.router.members.revoker import Revoker
from weave_cli.router.members.storage import MemberFile
from weave_cli.router.members.upkeep import Upkeep
from weave_cli.router.peers.subsystem import PeersSubsystem
from weave_cli.router_api.report.mesh import Member
from weave_cli.router_api.report.reports import Report

#: The least time between two checks of this host's addresses, each of which reads all its devices.
_ADDRESS_CHECK_S: Final = 60.0


class MembersSubsystem(Subsystem):
    """Manages the members of an encrypted mesh. `inviter` and `revoker` serve its API.

    Requires a password. Call `settle` before the peers' own.
    """

    stored_channels = (CHANNEL,)

    def __init__(
        self,
        context: RouterContext,
        passwords: tuple[bytes, bytes | None],
        peers: PeersSubsystem,
        datapath: DataPathSubsystem,
        ipam: IpamSubsystem | None,
    ) -> None:
        options = context.options
        self._context = context
        self._peers = peers
        allocator = ipam.allocator if ipam else None
        self._founding = ipam.founding if ipam else None
        accepted = [*filter(None, passwords)]
        path = Path(options.state_directory) / MEMBERS_FILE
        file = MemberFile(path, accepted, context.name, options.nickname, context.unix_time())
        context.store.add_commit_hook(file)
        self._roster = file.roster
        self._channel = MemberChannel(context.name, self._roster)
        context.node.open_channel(CHANNEL, self._channel)  # at once, because this constructor publishes
        self._upkeep = Upkeep(context, self._roster, peers, allocator)
        self.inviter = Inviter(
            context,
            file,
            self._channel,
            peers.targets,
            self._founding,
            password=accepted[0],
            list_own_addresses=lambda: _list_own_addresses(options.host),
            is_absent_member=self._is_absent_member,
        )
        self._gate = MemberGate(
            self._roster,
            self._channel,
            clock=context.clock,
            pump=context.pump.run,
            answer_join=self.inviter.answer_join,
        )
        self.revoker = Revoker(
            context,
            file,
            self._channel,
            self._gate,
            self._upkeep,
            peers=peers,
            datapath=datapath,
            allocator=allocator,
            has_two_passwords=len(accepted) > 1,
        )
        peers.runner.set_gate(self._gate)
        peers.targets.recall_invited_with(
            lambda: recall_dialled(self._roster, file.invitations.all.values(), peers.finder.find_peer)
        )
        self._addresses = _list_own_addresses(options.host)
        self._addresses_checked_at = context.clock()
        self._has_left = False
        self._seen_changes = (-1, -1, -1, False)
        self._describe_self()
        self._roster.set_time(context.unix_time())
        if self._founding:
            # Of the ephemeral members only the inviter counts: the others may be long gone.
            admissions = self._roster.admissions.get(self._roster.key.public, ())
            profiles = (self._roster.profiles.get(admission.signer) for admission in admissions)
            inviters = {profile.name for profile in profiles if profile}
            self._founding.assume_met(self._roster.list_names(inviters))
            if file.is_dialled and not options.peers:
                self._founding.wait_for_inviters(inviters)

    def settle(self) -> None:
        """Act on changes of the roster, the hosts in the mesh and our connections, and once an hour."""
        roster = self._roster
        node = self._context.node
        if self._peers.is_listening:
            self.inviter.dialler.start()
        roster.set_time(self._context.unix_time())
        self._follow_addresses()
        changes = (roster.changes, node.uid_changes, node.local_peer.version, self._peers.is_listening)
        if changes == self._seen_changes:
            return
        self._seen_changes = changes
        self._describe_self()  # a copy of this host may have changed our profile
        self._upkeep.changed()
        if self._founding:
            self._founding.forget({p.name for p in roster.profiles.values()} - roster.list_names(None))
        self.revoker.follow_roster()

    def leave(self) -> None:
        self._has_left = True
        self._describe_self()
        self._context.pump.run()

    def stop(self) -> None:
        self._upkeep.stop()
        self.inviter.dialler.stop()

    def is_invited(self) -> bool:
        """Whether this host joined with a token."""
        name = format_peer_name(self._context.name)
        return any(member["Name"] == name and member["InvitedBy"] for member in self._list_members())

    def _is_absent_member(self, key: str) -> bool:
        return self._roster.accepts(key) and key not in self._gate.list_keys()

    def _list_members(self) -> list[Member]:
        present = self._upkeep.list_present()
        return list_members(self._roster, self._context.node, present, self._gate.list_keys())

    def add_to(self, report: Report) -> None:
        report["Router"]["Members"] = self._list_members()
        report["Router"]["IsAdmitted"] = self._roster.is_member

    def _follow_addresses(self) -> None:
        """Keep the profile's addresses current. A host that has none keeps the last, which may return."""
        now = self._context.clock()
        if now >= self._addresses_checked_at + _ADDRESS_CHECK_S:
            self._addresses_checked_at = now
            addresses = _list_own_addresses(self._context.options.host)
            if addresses and addresses != self._addresses:
                self._addresses = addresses
                self._describe_self()

    def _describe_self(self) -> None:
        context = self._context
        if self._roster.is_member and self._peers.guard.refusal() is None:
            self._channel.publish(
                self._roster.describe_self(
                    context.name,
                    context.options.nickname,
                    self._addresses,
                    context.unix_time(),
                    has_left=self._has_left,
                    is_ephemeral=context.options.lease_s > 0,
                )
            )


def _list_own_addresses(host: str | None) -> list[str]:
    """The addresses at which the router listens, those of the default routes first. host: from --host."""
    if host is not None and host not in ("0.0.0.0", "::"):
        return [] if "%" in host else [host]
    defaults = find_default_source(ipv6=False), find_default_source(ipv6=True)
    ipv4 = sorted(list_external_ipv4(), key=lambda ip: ip not in defaults)
    ipv6 = [] if host == "0.0.0.0" else sorted(list_external_ipv6(), key=lambda ip: ip not in defaults)
    # IPv4 comes first, because one IPv6 connection lowers the MTU of the whole mesh.
    return [*ipv4[: MAX_ADDRESSES - bool(ipv6)], *ipv6][:MAX_ADDRESSES]
