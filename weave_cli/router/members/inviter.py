"""Creates invitations, and admits the hosts that join with them."""

from __future__ import annotations

import logging
import math
import os
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from typing import Any, Final

from weave_cli.base.errors import RouterError, StoreError, UsageError
from weave_cli.base.escaping import escape_line
from weave_cli.base.host_port import host_of, join_host_port
from weave_cli.base.peer_names import format_peer_name
from weave_cli.net import join_token
from weave_cli.net.addresses import split_target
from weave_cli.net.join_messages import BUSY, UNREADABLE, JoinRequest, Refusal, open_request, seal_response
from weave_cli.router.context import RouterContext
from weave_cli.router.ipam.founding import Founding
from weave_cli.router.members.channel import MemberChannel
from weave_cli.router.members.dialler import InvitationDialler
from weave_cli.router.members.invitations import Invitation, RequestLimit
from weave_cli.router.members.revoker import check_member
from weave_cli.router.members.storage import MemberFile
from weave_cli.router.peers.configured_peers import ConfiguredPeers
from weave_cli.router_api.members import InvitationData, check_dial_options

log = logging.getLogger(__name__)

#: A token has 32 bits for its expiry.
_LAST_EXPIRY: Final = (1 << 32) - 1


class Inviter:
    """Serves `weave invite`, and the requests of `weave launch --join`."""

    def __init__(
        self,
        context: RouterContext,
        file: MemberFile,
        channel: MemberChannel,
        targets: ConfiguredPeers,
        founding: Founding | None,
        *,
        password: bytes,
        list_own_addresses: Callable[[], Sequence[str]],
        is_absent_member: Callable[[str], bool],
    ) -> None:
        """password: the one that new hosts get. is_absent_member: takes a host key."""
        self._context = context
        self._roster = file.roster
        self._invitations = file.invitations
        self._channel = channel
        self._targets = targets
        self._founding = founding
        self._password = password
        self._list_own_addresses = list_own_addresses
        self._joins = RequestLimit()
        self.dialler = InvitationDialler(
            context,
            file.invitations,
            targets,
            answer_join=self.answer_join,
            is_absent_member=is_absent_member,
        )

    async def invite(
        self, *, uses: int, lifetime_s: int, addresses: Sequence[str], dial: str
    ) -> InvitationData:
        """Create an invitation, and return it with its token.

        addresses: `host[:port]` at which new hosts reach this one; if empty, its own.
        dial: `host[:port]` at which this host reaches the new one instead; may be empty.
        """
        check_dial_options(dial, uses, addresses)
        dialled = await self._check_dialled(dial) if dial else None
        check_member(self._roster, self._context)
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
        self.dialler.wake()
        log.info("created invitation %s", invitation.id)
        return _describe(invitation, text)

    def _choose_addresses(self, given: Sequence[str]) -> tuple[str, ...]:
        options = self._context.options
        if not (addresses := given or self._list_own_addresses()):
            raise RouterError("this host has no address that other hosts can reach; give one with --address")
        return tuple(_add_port(address, options.port) for address in addresses)

    async def _check_dialled(self, host: str) -> join_token.Dial:
        """Return the token's field for a host to dial. Raises UsageError."""
        port = self._context.options.port
        address = _add_port(host, port)
        targets, errors = await self._targets.resolve([host])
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

    def answer_join(self, sealed: bytes, source: str) -> bytes:
        """Return the response to a sealed join request from this IP address."""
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
        return {"password": self._password.hex(), "secret": secret, "records": roster.texts()}

    def _keep_as_target(self, host: str, key: str) -> None:
        if self._founding:  # a target would count towards the quorum, even if its launch fails
            self._founding.start_election(self._context.clock())
        self._targets.add_invited(host, key)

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
