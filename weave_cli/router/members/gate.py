"""Binds each connection to a host key, and keeps hosts that are not members out of the mesh.

After a revocation, the handshake has two passwords: the current secret, and the mesh's password. Hosts
with different secrets exchange records instead of entering the mesh, and then connect again
(docs/protocol/members.md#connections).
"""

from __future__ import annotations

import hmac
import re
from collections.abc import Callable, Mapping
from dataclasses import dataclass, replace
from typing import Final

from weave_cli.base.connection_failures import Failure, FailureCode
from weave_cli.net.host_keys import KEY_PATTERN, is_signed_by
from weave_cli.router.members.channel import MemberChannel, Update, decode_update
from weave_cli.router.members.invitations import RequestLimit
from weave_cli.router.members.roster import Roster
from weave_cli.router.peers.peer_link import PeerLink
from weave_cli.router.wire.connection import Introduced
from weave_cli.router.wire.messages import Tag
from weave_cli.router.wire.session_keys import Secret

#: The sender's key and its signature of the connection's public key.
_KEY_FEATURE: Final = "HostKey"
#: The digest of the sender's current secret; empty before the first revocation.
_SECRET_FEATURE: Final = "Secret"
#: After a revocation, a digest of the sender's first password, which the handshake then no longer shows.
_PASSWORD_FEATURE: Final = "Password"
_PROOF: Final = re.compile(f"({KEY_PATTERN}) ([0-9a-f]{{128}})")
_CONTEXT: Final = b"weave connection"

_EXCHANGE_TIMEOUT_S: Final = 10.0
_MAX_ENDED: Final = 1000

_WE_ARE_OUT: Final = Failure("this host was revoked, or needs an invitation", FailureCode.NOT_ADMITTED)
_PEER_IS_OUT: Final = Failure("the peer was revoked, or needs an invitation", FailureCode.PEER_NOT_ADMITTED)
_CAUGHT_UP: Final = Failure("the secret has changed; connecting again")


@dataclass(slots=True, kw_only=True)
class _Connection:
    """The admission state of one connection.

    check: the digest of the secret in our handshake. key: None if the peer has none.
    """

    check: str
    password_digest: str = ""
    key: str | None = None
    is_admitted: bool = False
    has_started: bool = False
    """Whether we have started to exchange records."""
    has_sent_records: bool = False
    received: int = 0


class MemberGate:
    """Binds each connection to a host key, and decides whether to admit it. Implements Gate."""

    def __init__(
        self,
        roster: Roster,
        channel: MemberChannel,
        *,
        clock: Callable[[], float],
        pump: Callable[[], None],
        answer_join: Callable[[bytes, str], bytes],
    ) -> None:
        """Create a gate with no connections.

        answer_join: takes a request and its source.
        """
        self._roster = roster
        self._channel = channel
        self._clock = clock
        self._pump = pump
        self._answer_join = answer_join
        self._connections: dict[PeerLink, _Connection] = {}
        #: Key and address of recently ended connections, whose tunnels may still be open.
        self._ended: dict[tuple[str | None, str], None] = {}
        self._exchanges = RequestLimit()

    def prepare(self, link: PeerLink, secret: Secret) -> tuple[Secret, Mapping[str, str]]:
        roster = self._roster
        check = ""
        digest = ""
        if roster.generation and roster.secret and roster.is_member:
            digest = hmac.new(roster.secret, b"weave password" + secret.password, "sha256").hexdigest()
            secret = replace(secret, password=roster.secret, old_password=secret.password)
            check = roster.generation.check
        self._connections[link] = _Connection(check=check, password_digest=digest)
        proof = f"{roster.key.public} {roster.key.sign(_CONTEXT + secret.public_key).hex()}"
        return secret, {_KEY_FEATURE: proof, _SECRET_FEATURE: check, _PASSWORD_FEATURE: digest}

    def admit(self, link: PeerLink, introduced: Introduced) -> bool:
        connection = self._connections[link]
        extra = introduced.features.extra
        roster = self._roster
        proof = _PROOF.fullmatch(extra.get(_KEY_FEATURE, ""))
        if proof and is_signed_by(proof[1], _CONTEXT + introduced.public_key, bytes.fromhex(proof[2])):
            connection.key = proof[1]
        has_our_secret = extra.get(_SECRET_FEATURE, "") == connection.check and not (
            connection.check and introduced.uses_old_password
        )
        if not roster.is_member:
            link.close_soon(_WE_ARE_OUT)
        elif has_our_secret and roster.accepts(connection.key):
            connection.is_admitted = True
            if digest := extra.get(_PASSWORD_FEATURE):
                link.uses_old_password = digest != connection.password_digest
            return True
        elif connection.key is None or not self._exchanges.allows(link.remote_ip, self._clock()):
            link.close_soon(_PEER_IS_OUT)
        else:
            self._send_records(link, connection, wants_reply=True)
            link.close_soon(
                _CAUGHT_UP if roster.accepts(connection.key) else _PEER_IS_OUT, _EXCHANGE_TIMEOUT_S
            )
        return False

    def receive(self, link: PeerLink, payload: bytes) -> None:
        connection = self._connections[link]
        roster = self._roster
        connection.received += 1
        is_expected = (connection.is_admitted or connection.has_started) and connection.received <= 2
        if connection.key is None or not is_expected:
            return
        update = decode_update(payload)
        new = [] if roster.accepts(connection.key) else roster.introduce(connection.key, update.records)
        is_accepted = roster.accepts(connection.key)
        if is_accepted:
            # A revoked host may have misled a member that refuses us. A record starts with its signer.
            records = (text for text in update.records if update.accepted or roster.accepts(text[:64]))
            new += roster.merge(records)
        self._channel.publish(new)
        if update.wants_reply:
            self._send_records(link, connection, wants_reply=False)
        elif not update.accepted:
            link.close_soon(_WE_ARE_OUT)
        else:
            link.close_soon(_CAUGHT_UP if is_accepted else _PEER_IS_OUT)
        self._pump()

    def answer_join(self, link: PeerLink, request: bytes) -> bytes:
        return self._answer_join(request, link.remote_ip)

    def closed(self, link: PeerLink) -> None:
        connection = self._connections.pop(link, None)
        if connection and connection.is_admitted:
            self._ended[connection.key, link.remote_ip] = None
            if len(self._ended) > _MAX_ENDED:
                del self._ended[next(iter(self._ended))]

    def expel(self) -> set[str]:
        """Close the connections of hosts that are not members. Returns the addresses that such hosts used."""
        roster = self._roster
        for link, connection in list(self._connections.items()):
            if connection.is_admitted and not roster.is_member:
                link.close(_WE_ARE_OUT)
            elif connection.is_admitted and not roster.accepts(connection.key):
                if connection.key:
                    self._send_records(link, connection, wants_reply=False)
                link.close(_PEER_IS_OUT)
        expelled = [(key, ip) for key, ip in self._ended if not (roster.is_member and roster.accepts(key))]
        for entry in expelled:
            del self._ended[entry]
        return {ip for _, ip in expelled}

    def list_addresses(self) -> set[str]:
        """The IP addresses of our neighbours."""
        return {link.remote_ip for link, connection in self._connections.items() if connection.is_admitted}

    def list_keys(self) -> set[str]:
        """The keys that our neighbours have proven."""
        admitted = (connection for connection in self._connections.values() if connection.is_admitted)
        return {connection.key for connection in admitted if connection.key}

    def _send_records(self, link: PeerLink, connection: _Connection, *, wants_reply: bool) -> None:
        assert connection.key is not None
        roster = self._roster
        is_accepted = roster.accepts(connection.key)
        if not is_accepted:
            records = roster.list_credentials(connection.key)
        else:
            records = [] if connection.has_sent_records else roster.texts()
        connection.has_started = True
        connection.has_sent_records = is_accepted
        update = Update(records=tuple(records), wants_reply=wants_reply, accepted=is_accepted)
        link.send((Tag.MEMBERS, update.encode()))
