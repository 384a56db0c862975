"""Builds the membership of an encrypted mesh, and serves its API: invitations, joins and revocations."""

from __future__ import annotations

import logging
import math
import os
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any, Final

from weave_cli.base.errors import RouterError, StoreError, UsageError
from weave_cli.base.escaping import escape_line
from weave_cli.base.host_port import host_of, join_host_port
from weave_cli.base.names import format_peer_name
from weave_cli.base.secret_files import MEMBERS_FILE
from weave_cli.host.system.own_addresses import find_default_source, list_external_ipv4, list_external_ipv6
from weave_cli.net import join_token
from weave_cli.net.addresses import split_target
from weave_cli.net.join_advice import describe_revocation
from weave_cli.net.join_messages import BUSY, UNREADABLE, JoinRequest, Refusal, open_request, seal_response
from weave_cli.router.context import RouterContext, Subsystem
from weave_cli.router.datapath.subsystem import DataPathSubsystem
from weave_cli.router.ipam.subsystem import IpamSubsystem
from weave_cli.router.members.channel import CHANNEL, MemberChannel
from weave_cli.router.members.dialler import InvitationDialler
from weave_cli.router.members.gate import MemberGate
from weave_cli.router.members.invitations import Invitation, RequestLimit
from weave_cli.router.members.invited_targets import list_revoked_targets, match_inviter, recall_dialled
from weave_cli.router.members.listing import list_members, plan_revocation
from weave_cli.router.members.records import MAX_ADDRESSES
from weave_cli.router.members.roster import Roster
from weave_cli.router.members.storage import MemberFile
from weave_cli.router.members.upkeep import Upkeep
from weave_cli.router.peers.subsystem import PeersSubsystem
from weave_cli.router_api.members import InvitationData, RevocationPlan, check_dial_options
from weave_cli.router_api.report.mesh import Member
from weave_cli.router_api.report.reports import Report

log = logging.getLogger(__name__)

#: A token has 32 bits for its expiry.
_LAST_EXPIRY: Final = (1 << 32) - 1
#: The least time between two checks of this host's addresses, each of which reads all its devices.
_ADDRESS_CHECK_S: Final = 60.0


class MembersSubsystem(Subsystem):
    """Manages the host keys, invitations and revocations of an encrypted mesh.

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
        self._datapath = datapath
        self._allocator = allocator = ipam.allocator if ipam else None
        self._founding = ipam.founding if ipam else None
        self._passwords = [*filter(None, passwords)]
        path = Path(options.state_directory) / MEMBERS_FILE
        self._file = file = MemberFile(
            path, self._passwords, context.name, options.nickname, context.unix_time()
        )
        context.store.add_commit_hook(file)
        self._roster = file.roster
        self._invitations = file.invitations
        self._channel = MemberChannel(context.name, self._roster)
        context.node.open_channel(CHANNEL, self._channel)  # at once, because this constructor publishes
        self._upkeep = Upkeep(context, self._roster, peers, allocator)
        self._gate = MemberGate(
            self._roster,
            self._channel,
            clock=context.clock,
            pump=context.pump.run,
            answer_join=self._answer_join,
        )
        peers.runner.set_gate(self._gate)
        self._dialler = InvitationDialler(
            context,
            self._invitations,
            peers.targets,
            answer_join=self._answer_join,
            is_absent_member=lambda key: self._roster.accepts(key) and key not in self._gate.list_keys(),
        )
        peers.targets.recall_invited_with(
            lambda: recall_dialled(self._roster, self._invitations.all.values(), peers.finder.find_peer)
        )
        self._joins = RequestLimit()
        self._addresses = _list_own_addresses(options.host)
        self._addresses_checked_at = context.clock()
        self._has_left = False
        self._seen_changes = (-1, -1, -1, False)
        self._seen_revocations = len(self._roster.revocations)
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
            self._dialler.start()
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
        if roster.revocations and roster.is_member and self._peers.is_listening:
            self._forget_revoked_targets()
        if new := roster.revocations[self._seen_revocations :]:
            self._seen_revocations = len(roster.revocations)
            self._expel({key for revocation in new for key in revocation.keys})

    def leave(self) -> None:
        self._has_left = True
        self._describe_self()
        self._context.pump.run()

    def stop(self) -> None:
        self._upkeep.stop()
        self._dialler.stop()

    def is_invited(self) -> bool:
        """Whether this host joined with a token."""
        name = format_peer_name(self._context.name)
        return any(member["Name"] == name and member["InvitedBy"] for member in self._list_members())

    def _list_members(self) -> list[Member]:
        present = self._upkeep.list_present()
        return list_members(self._roster, self._context.node, present, self._gate.list_keys())

    def add_to(self, report: Report) -> None:
        report["Router"]["Members"] = self._list_members()
        report["Router"]["IsAdmitted"] = self._roster.is_member

    # Invitations

    async def invite(
        self, *, uses: int, lifetime_s: int, addresses: Sequence[str], dial: str
    ) -> InvitationData:
        """Create an invitation, and return it with its token.

        addresses: `host[:port]` at which new hosts reach this one; if empty, its own.
        dial: `host[:port]` at which this host reaches the new one instead; may be empty.
        """
        check_dial_options(dial, uses, addresses)
        dialled = await self._check_dialled(dial) if dial else None
        self._check_member()
        if self._roster.is_full:
            raise RouterError("the list of members is full: this mesh can admit no more hosts")
        now = self._context.unix_time()
        token = join_token.Token(
            inviter=self._roster.key.public,
            secret=os.urandom(join_token.SECRET_SIZE),
            expires=min(math.ceil(now) + lifetime_s, _LAST_EXPIRY),
            addresses=() if dial else self._choose_addresses(addresses),
            dial=dialled,
        )
        text = join_token.format_token(token)
        with self._changing_invitations():
            invitation = self._invitations.create(
                token.secret, uses=uses, expires=token.expires, now=now, dial=dial
            )
        self._dialler.wake()
        log.info("created invitation %s", invitation.id)
        return _describe(invitation, text)

    def _choose_addresses(self, given: Sequence[str]) -> tuple[str, ...]:
        options = self._context.options
        if not (addresses := given or _list_own_addresses(options.host)):
            raise RouterError("this host has no address that other hosts can reach; give one with --address")
        return tuple(_add_port(address, options.port) for address in addresses)

    async def _check_dialled(self, host: str) -> join_token.Dial:
        """Return the token's field for a host to dial. Raises UsageError."""
        port = self._context.options.port
        address = _add_port(host, port)
        targets, errors = await self._peers.targets.resolve([host])
        if errors:
            raise UsageError(f"{errors[0]}; --dial needs the new host's IP address, or a name that resolves")
        if targets[0].is_this_host and address == _add_port(host_of(host), port):
            raise UsageError(f"{host} is this host; --dial needs the address of the new one")
        return join_token.Dial(port, address)

    def list_invitations(self) -> list[InvitationData]:
        return [*map(_describe, self._invitations.list_open(self._context.unix_time()))]

    def remove_invitation(self, invitation_id: str) -> None:
        with self._changing_invitations():
            if not self._invitations.remove(invitation_id):
                raise RouterError("this host has no invitation with that ID; see 'weave invite ls'")

    @contextmanager
    def _changing_invitations(self) -> Iterator[None]:
        """Store a change, or undo it and raise StoreError."""
        before = dict(self._invitations.all)
        yield
        try:
            self._context.pump.run_for_caller()
        except StoreError:
            self._invitations.all = before
            self._invitations.changes += 1
            self._context.pump.run()  # the file may have been written before the database failed
            raise

    def _answer_join(self, sealed: bytes, source: str) -> bytes:
        now = self._context.unix_time()
        key = self._roster.key
        if not self._joins.allows(source, self._context.clock()):
            return BUSY
        if (request := open_request(sealed, key)) is None:
            return UNREADABLE
        response = {"clock": int(now), **self._decide(request, source, now)}
        with suppress(StoreError):  # a use must be on the disk before it is granted
            self._context.pump.run_for_caller()
            return seal_response(response, sealed, key, request.key)
        return BUSY

    def _decide(self, request: JoinRequest, source: str, now: float) -> dict[str, Any]:
        roster = self._roster
        if not roster.is_member:
            return {"refusal": Refusal.REVOKED}
        if not roster.accepts(request.key):
            if self._invitations.was_used_by(request.key):
                return {"refusal": Refusal.USED}
            if request.key in roster.trusted:
                return {"refusal": Refusal.NOT_MEMBER}
        if refusal := self._invitations.use(request, now):
            return {"refusal": refusal}
        if not request.redeem:
            return {"options": self._list_shared_options(), "peer": format_peer_name(self._context.name)}
        if request.key not in roster.admissions:
            self._channel.publish(roster.admit(request.key, request.nickname, now))
            log.info("admitted %s at %s", escape_line(request.nickname), source)
        if (invitation := self._invitations.find(request)) and invitation.dial:
            self._keep_as_target(invitation.dial, request.key)
        secret = (roster.secret or b"").hex()
        return {"password": self._passwords[0].hex(), "secret": secret, "records": roster.texts()}

    def _keep_as_target(self, host: str, key: str) -> None:
        if self._founding:  # a target would count towards the quorum, even if its launch fails
            self._founding.start_election(self._context.clock())
        self._peers.targets.add_invited(host, key)

    def _list_shared_options(self) -> dict[str, str | int | None]:
        """The options of `weave launch` that a new host adopts. None means that an option is not given."""
        options = self._context.options
        has_subnet = options.default_subnet not in (None, options.address_range)
        return {
            "--ipalloc-range": str(options.address_range or ""),
            "--ipalloc-default-subnet": str(options.default_subnet) if has_subnet else None,
            "--port": options.port,
            "--dns-domain": options.dns_domain.removesuffix("."),
            "--ipv6": options.ipv6 or options.ipv6_subnet is not None or None,
            "--ipv6-subnet": None if options.ipv6_subnet is None else str(options.ipv6_subnet),
            "--mtu": options.mtu,
        }

    # Revocations

    def revoke(self, host: str, *, force: bool, dry_run: bool) -> RevocationPlan:
        """Revoke the host, unless that would cut off others without `force`."""
        self._check_member()
        if len(self._passwords) > 1:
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

    def _check_member(self) -> None:
        if not self._roster.is_member:
            raise RouterError(describe_revocation(self._context.limit.names))


def _describe(invitation: Invitation, token: str | None = None) -> InvitationData:
    return {
        "id": invitation.id,
        "uses": invitation.uses,
        "usesLeft": invitation.uses_left,
        "expires": invitation.expires,
        "token": token,
        "dial": invitation.dial or None,
    }


def _add_port(address: str, default: int) -> str:
    """Turn `host[:port]` into `host:port`. Raises UsageError."""
    host, port = split_target(address)
    if port is not None and not (port.isdecimal() and 0 < int(port) < 1 << 16):
        raise UsageError("the port of an address must be a number from 1 to 65535")
    return join_host_port(host, port or default)


def _list_own_addresses(host: str | None) -> list[str]:
    """The addresses at which the router listens, those of the default routes first. host: from --host."""
    if host is not None and host not in ("0.0.0.0", "::"):
        return [] if "%" in host else [host]
    defaults = find_default_source(ipv6=False), find_default_source(ipv6=True)
    ipv4 = sorted(list_external_ipv4(), key=lambda ip: ip not in defaults)
    ipv6 = [] if host == "0.0.0.0" else sorted(list_external_ipv6(), key=lambda ip: ip not in defaults)
    # IPv4 comes first, because one IPv6 connection lowers the MTU of the whole mesh.
    return [*ipv4[: MAX_ADDRESSES - bool(ipv6)], *ipv6][:MAX_ADDRESSES]
