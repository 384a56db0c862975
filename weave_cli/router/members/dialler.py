"""Connects to invited hosts that cannot reach this one (docs/protocol/members.md#dialled-joins)."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable
from contextlib import suppress
from typing import Final

from weave_cli.base.errors import RemoteProtocolError, describe_error
from weave_cli.base.host_port import host_of, parse_host_port
from weave_cli.daemon.supervision import supervise
from weave_cli.daemon.tasks import Tasks, wait_for_event
from weave_cli.net.join_messages import frame_join_message, parse_join_message
from weave_cli.net.join_token import JOIN_HEADER, MAX_JOIN_REQUEST
from weave_cli.router.context import RouterContext
from weave_cli.router.members.invitations import Invitation, Invitations
from weave_cli.router.peers.configured_peers import ConfiguredPeers
from weave_cli.router.wire.connection import HEADER_TIMEOUT_S, READ_TIMEOUT_S
from weave_cli.router.wire.intro import PROTOCOL_MAGIC

log = logging.getLogger(__name__)

#: Constant, because a user waits for the next attempt, however old the invitation is.
_INTERVAL_S: Final = 2.0
_CONNECT_TIMEOUT_S: Final = 5.0


class InvitationDialler:
    """Dials the addresses of `weave invite --dial`, and serves one join request on each connection.

    It also removes all invitations as they expire.
    """

    def __init__(
        self,
        context: RouterContext,
        invitations: Invitations,
        targets: ConfiguredPeers,
        *,
        answer_join: Callable[[bytes, str], bytes],
        is_absent_member: Callable[[str], bool],
    ) -> None:
        """Create an idle dialler.

        answer_join: takes a request and its source. is_absent_member: takes a host key.
        """
        self._context = context
        self._invitations = invitations
        self._targets = targets
        self._answer_join = answer_join
        self._is_absent_member = is_absent_member
        self._task: asyncio.Task[None] | None = None
        self._has_news = asyncio.Event()
        self._tasks = Tasks("cannot dial an invited host")
        self._attempts: dict[str, asyncio.Task[None]] = {}
        #: The last logged failure for each host.
        self._failures: dict[str, str] = {}
        #: The hosts at which the last attempt has found a router.
        self._routers: set[str] = set()

    def start(self) -> None:
        """Start dialling. Further calls do nothing."""
        if self._task is None:
            self._task = supervise("invitation dialler", self._run)

    def wake(self) -> None:
        """Dial a new invitation now."""
        self._has_news.set()

    def stop(self) -> None:
        for task in filter(None, (self._task, *self._attempts.values())):
            task.cancel()

    async def _run(self) -> None:
        while True:
            self._has_news.clear()
            # A clock that is set back would make them valid again.
            if self._invitations.drop_expired(self._context.unix_time()):
                self._context.pump.run()
            invitations = self._invitations.list_dialled(self._context.unix_time())
            hosts = {invitation.dial for invitation in invitations if self._is_due(invitation)}
            self._failures = {host: text for host, text in self._failures.items() if host in hosts}
            self._routers &= hosts
            self._attempts = {host: task for host, task in self._attempts.items() if not task.done()}
            for host in hosts - self._attempts.keys():
                self._attempts[host] = self._tasks.start(self._dial(host))
            await wait_for_event(self._has_news, _INTERVAL_S if self._invitations.all else None)

    def _is_due(self, invitation: Invitation) -> bool:
        if invitation.uses_left:
            return True
        # A launch that fails after it has used the token may be repeated.
        is_target = invitation.dial in self._targets.wanted()
        return is_target and any(map(self._is_absent_member, invitation.used_by))

    async def _dial(self, host: str) -> None:
        had_router = host in self._routers
        self._routers.discard(host)
        resolved, failures = await self._targets.resolve([host])
        for address in resolved[0].all_dialled(self._context.options.port) if resolved else ():
            try:
                if await self._serve(address):
                    return
                self._routers.add(host)
                failures.append(f"{address}: a router runs there")
                break
            except (OSError, RemoteProtocolError) as error:
                failures.append(f"{address}: {describe_error(error)}")
        if host in self._routers and not had_router:
            # The target's retry interval may by now be longer than the launch waits. Only once, so that a
            # router that is refused is dialled with backoff.
            await self._targets.retry(host)
        failure = "; ".join(sorted(failures))
        if self._failures.get(host) != failure:
            self._failures[host] = failure
            log.info("still dialling the invited host %s: %s", host, failure)

    async def _serve(self, address: str) -> bool:
        """Respond to the join request at this address. Returns False if a router runs there instead."""
        source = self._context.options.host
        async with asyncio.timeout(_CONNECT_TIMEOUT_S):
            reader, writer = await asyncio.open_connection(
                *parse_host_port(address), local_addr=None if source in (None, "::") else (source, 0)
            )
        try:
            writer.write(JOIN_HEADER)
            if (request := await _read_request(reader)) is None:
                return False
            writer.write(frame_join_message(self._answer_join(request, host_of(address))))
            # The other end closes the connection when it has the whole response.
            with suppress(ConnectionResetError):
                async with asyncio.timeout(READ_TIMEOUT_S):
                    await reader.read(1)
            return True
        finally:
            writer.transport.abort()


async def _read_request(reader: asyncio.StreamReader) -> bytes | None:
    """Return the sealed request; None if the other end is a router."""
    data = b""
    async with asyncio.timeout(HEADER_TIMEOUT_S):
        while chunk := await reader.read(MAX_JOIN_REQUEST):
            data += chunk
            if data.startswith(PROTOCOL_MAGIC):
                return None
            if (request := parse_join_message(data, MAX_JOIN_REQUEST)) is not None:
                return request
    raise RemoteProtocolError("connection closed without a join request")
