"""One mesh connection without I/O: takes bytes and the time, and produces events, bytes and a timer.

Stages (docs/protocol/mesh.md#connection-setup): header; in version 2, the encryption flag and, with a
password, the public key; features; then messages. Each side sends as early as it can: the header immediately,
the rest once the version is known, and encrypted features once the peer's key is known. With two passwords,
features may have to wait for the peer's: see ConnectionCipher.

With a password, no event reports the peer's features until it has proved that it knows the password. Version
1 sends features unencrypted, so the first message after them is the proof.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from dataclasses import dataclass, field
from enum import Enum
from typing import TYPE_CHECKING, Final

from weave_cli.base.connection_failures import PASSWORD_MISMATCHES, Failure, FailureCode, PeerRejectedError
from weave_cli.base.errors import LocalProtocolError, RemoteProtocolError
from weave_cli.net.join_token import JOIN_HEADER, MAX_JOIN_REQUEST
from weave_cli.router.wire.frames import MAX_FEATURES, MAX_MESSAGE, MAX_PROOF, ReceiveBuffer, frame_message
from weave_cli.router.wire.gob_decode import decode_stream, is_definition
from weave_cli.router.wire.gob_encode import encode_stream
from weave_cli.router.wire.gob_types import BYTES
from weave_cli.router.wire.intro import (
    HEADER_SIZE,
    MAX_PROTOCOL_VERSION,
    MIN_PROTOCOL_VERSION,
    NO_PASSWORD,
    PROTOCOL_MAGIC,
    PUBLIC_KEY_SIZE,
    TWO_PASSWORDS,
    WITH_PASSWORD,
    Features,
    check_encryption,
    check_refusal,
    has_two_passwords,
    negotiate_version,
)
from weave_cli.router.wire.messages import Tag
from weave_cli.router.wire.overlay_guard import check_outgoing, count_common_overlays

if TYPE_CHECKING:
    # Loads the cryptography library, so only connections with a password import it.
    from weave_cli.router.wire.session_keys import ConnectionCipher, Secret

#: Seconds, as in Go routers (docs/protocol/mesh.md#protocol-header).
HEADER_TIMEOUT_S: Final = 10.0
READ_TIMEOUT_S: Final = 60.0
HEARTBEAT_INTERVAL_S: Final = 30.0


@dataclass(frozen=True, slots=True)
class Introduced:
    """The peer has introduced itself; messages may be sent.

    `connection_uid` is the same on both sides. `session_key` has 32 bytes, or is None without a password.
    `uses_old_password` means that the peer lacks our new password or prefers the old one. `public_key` is the
    peer's for this connection; empty without a password.
    """

    features: Features
    connection_uid: int
    session_key: bytes | None = field(default=None, repr=False)
    uses_old_password: bool = False
    public_key: bytes = field(default=b"", compare=False)


@dataclass(frozen=True, slots=True)
class JoinRequested:
    """The client is not a router but `weave launch --join`; call `answer_join`."""

    request: bytes


@dataclass(frozen=True, slots=True)
class Received:
    """A message other than a heartbeat."""

    tag: int
    payload: bytes


@dataclass(frozen=True, slots=True)
class Closed:
    """The connection has ended; no further events follow."""

    reason: str
    code: FailureCode = FailureCode.OTHER

    @property
    def failure(self) -> Failure:
        return Failure(self.reason, self.code)

    @property
    def has_password(self) -> bool:
        """Whether the peer may have our password; False if it is known not to."""
        return self.code not in PASSWORD_MISMATCHES


WireEvent = Introduced | JoinRequested | Received | Closed


class _Stage(Enum):
    HEADER = "protocol header"
    JOIN = "join request"
    JOINED = "end of the join"
    FLAG = "encryption flag"
    KEY = "public key"
    FEATURES = "features"
    PROOF = "first encrypted message"
    MESSAGES = "messages"
    CLOSED = "closed"


class WireConnection:
    """The wire protocol of one TCP connection, without I/O.

    Call `receive` and `on_wake`, then read `next_event`, `data_to_send` and `next_wake`.
    """

    def __init__(
        self,
        *,
        initiator: bool,
        features: Features,
        now: float,
        secret: Secret | None = None,
        lowest_version: int = MIN_PROTOCOL_VERSION,
        is_expected: Callable[[Features], bool] | None = None,
    ) -> None:
        """`initiator` is True if we dialled; `features` is our introduction; `secret` holds the password.

        With `is_expected`, our features are withheld until the peer's have passed it. A router of another
        mesh would otherwise announce us to its peers, which would dial us.
        """
        self._is_expected = is_expected
        self._withheld: bytes | None = None
        self.initiator = initiator
        self._features = features
        self._secret = secret
        self._lowest_version = lowest_version if is_expected is None else MAX_PROTOCOL_VERSION
        self._version = MAX_PROTOCOL_VERSION
        self._cipher: ConnectionCipher | None = None
        self._peer_has_two_passwords = False
        self._peer_public_key = b""
        #: Our first encrypted message, held until the peer's arrives.
        self._delayed: bytes | None = None
        self._common_overlays: int | None = None
        self._stage = _Stage.HEADER
        self._incoming = ReceiveBuffer()
        self._definitions = bytearray()
        self._unverified_features: Features | None = None
        self._events: deque[WireEvent] = deque()
        self._read_deadline = now + HEADER_TIMEOUT_S
        self._heartbeat_at: float | None = None
        highest = MAX_PROTOCOL_VERSION
        if secret is not None and secret.old_password is not None:
            highest |= TWO_PASSWORDS
        self._outgoing = bytearray(PROTOCOL_MAGIC + bytes((lowest_version, highest)))

    def receive(self, data: bytes, now: float) -> None:
        if self._stage is _Stage.CLOSED:
            return
        self._incoming.feed(data)
        try:
            while self._advance(now):
                pass
        except RemoteProtocolError as error:
            self._close(error.message, Failure.from_error(error).code)

    def receive_eof(self, now: float) -> None:
        """Handle a close or reset by the peer."""
        reason = "connection closed by peer"
        code = FailureCode.OTHER
        if self._stage is not _Stage.MESSAGES:
            reason += f" while waiting for the {self._stage.value}"
        # A Go router that disagrees about encryption may close before it has sent its own part.
        if self._stage is _Stage.FLAG:
            reason += "; were both launched with a password, or both without?"
            code = FailureCode.SUSPECTED_MISSING_PASSWORD
        elif self._stage in (_Stage.KEY, _Stage.FEATURES, _Stage.PROOF) and self._secret is not None:
            reason += "; does it have our password?"
            code = FailureCode.SUSPECTED_WRONG_PASSWORD
        self._close(reason, code)

    def send(self, tag: int, payload: bytes, now: float) -> None:
        """Queue a message. Raises LocalProtocolError before the introduction or if it is unsafe to send."""
        if self._stage is _Stage.CLOSED:
            return
        if self._stage is not _Stage.MESSAGES:
            raise LocalProtocolError(f"message with tag {tag} before the introduction")
        check_outgoing(tag, payload, self._common_overlays)
        size = 1 + len(payload) + (0 if self._cipher is None else self._cipher.overhead)
        if size > MAX_MESSAGE:
            raise LocalProtocolError(f"message of {size} bytes exceeds the limit of {MAX_MESSAGE}")
        self._send_message(bytes((tag,)) + payload)
        # Any message keeps the other end from timing out.
        self._heartbeat_at = now + HEARTBEAT_INTERVAL_S

    def answer_join(self, response: bytes) -> None:
        """Queue the response to JoinRequested. The client then closes the connection."""
        self._outgoing += frame_message(response)

    def data_to_send(self) -> bytes:
        data = bytes(self._outgoing)
        self._outgoing.clear()
        return data

    def next_event(self) -> WireEvent | None:
        return self._events.popleft() if self._events else None

    def next_wake(self) -> float | None:
        """When to call `on_wake`, on the same clock as `now`."""
        if self._stage is _Stage.CLOSED:
            return None
        if self._heartbeat_at is None:
            return self._read_deadline
        return min(self._read_deadline, self._heartbeat_at)

    def on_wake(self, now: float) -> None:
        if self._stage is _Stage.CLOSED:
            return
        if now >= self._read_deadline:
            self._close(
                f"timeout: nothing received while waiting for the {self._stage.value}", FailureCode.TIMEOUT
            )
        elif self._heartbeat_at is not None and now >= self._heartbeat_at:
            self.send(Tag.HEARTBEAT, b"", now)

    # Stages

    def _advance(self, now: float) -> bool:
        """Handle the next piece of input; False if it is incomplete."""
        match self._stage:
            case _Stage.HEADER:
                if (piece := self._incoming.take(HEADER_SIZE)) is None:
                    return False
                if piece == JOIN_HEADER and self._secret is not None and not self.initiator:
                    self._stage = _Stage.JOIN
                    return True  # within the header's deadline
                if self.initiator:
                    check_refusal(piece, has_password=self._secret is not None)
                self._peer_has_two_passwords = has_two_passwords(piece)
                self._begin(negotiate_version(piece, lowest=self._lowest_version))
            case _Stage.JOIN:
                if (message := self._incoming.take_message(MAX_JOIN_REQUEST)) is None:
                    return False
                self._events.append(JoinRequested(message))
                self._stage = _Stage.JOINED
            case _Stage.JOINED:
                if self._incoming.take(1) is None:
                    return False
                raise RemoteProtocolError("data after the join request")
            case _Stage.FLAG:
                if (piece := self._incoming.take(len(WITH_PASSWORD))) is None:
                    return False
                self._check_flag(piece)
            case _Stage.KEY:
                if (piece := self._incoming.take(PUBLIC_KEY_SIZE)) is None:
                    return False
                self._exchange_keys(piece, self._features.encode())
                self._stage = _Stage.FEATURES
            case _Stage.FEATURES:
                if not self._take_features(now):
                    return False
            case _Stage.PROOF:
                if (message := self._take_message(MAX_PROOF)) is None:
                    return False
                assert self._unverified_features is not None
                self._introduce(self._unverified_features, now)
                self._deliver(message)
            case _Stage.MESSAGES:
                if (message := self._take_message(MAX_MESSAGE)) is None:
                    return False
                self._deliver(message)
            case _Stage.CLOSED:
                return False
        # Only complete pieces extend the deadline, so trickling bytes cannot keep a connection open.
        self._read_deadline = now + READ_TIMEOUT_S
        return True

    def _begin(self, version: int) -> None:
        """Send what follows the header: the flag and public key, or the unencrypted features."""
        self._version = version
        public_key = None if self._secret is None else self._secret.public_key
        if version == 1:
            self._outgoing += self._features.encode_version_1(public_key)
            self._stage = _Stage.FEATURES
            return
        if public_key is None:
            self._outgoing += NO_PASSWORD
            self._write_first(self._features.encode())
        else:
            self._outgoing += WITH_PASSWORD + public_key
        self._stage = _Stage.FLAG

    def _check_flag(self, flag: bytes) -> None:
        if flag not in (NO_PASSWORD, WITH_PASSWORD):
            raise RemoteProtocolError(f"invalid encryption flag {flag[0]}")
        check_encryption(ours=self._secret is not None, theirs=flag == WITH_PASSWORD)
        self._stage = _Stage.FEATURES if self._secret is None else _Stage.KEY

    def _exchange_keys(self, public_key: bytes, message: bytes) -> None:
        """Derive the session key, and send our first encrypted message as soon as possible."""
        assert self._secret is not None
        self._peer_public_key = public_key
        self._cipher = self._secret.agree(
            public_key, initiator=self.initiator, peer_has_two=self._peer_has_two_passwords
        )
        sealed = self._cipher.begin(message)
        if sealed is None:
            self._delayed = message
        else:
            self._write_first(sealed)

    def _write_first(self, message: bytes) -> None:
        # A peer with two passwords waits for our message.
        if self._is_expected is None or self._peer_has_two_passwords:
            self._write(message)
        else:
            self._withheld = message

    def _take_features(self, now: float) -> bool:
        if self._version > 1:
            message = self._take_message(MAX_FEATURES)
            if message is not None:
                self._introduce(Features.decode(message), now)
            return message is not None
        # Version 1 sends each type definition in its own message, then the value. All count towards the
        # limit.
        while (piece := self._incoming.take_gob_message(MAX_FEATURES - len(self._definitions))) is not None:
            if not is_definition(piece):
                remote, public_key = Features.decode_version_1(bytes(self._definitions) + piece)
                check_encryption(ours=self._secret is not None, theirs=public_key is not None)
                if public_key is None:
                    self._introduce(remote, now)
                    return True
                # A heartbeat proves that we know the password, as there may be nothing else to send yet.
                self._exchange_keys(public_key, bytes((Tag.HEARTBEAT,)))
                self._unverified_features = remote
                self._stage = _Stage.PROOF
                return True
            self._definitions += piece
        return False

    def _introduce(self, remote: Features, now: float) -> None:
        if self._is_expected is not None and not self._is_expected(remote):
            raise PeerRejectedError(Failure("another router has this address", FailureCode.UNEXPECTED_PEER))
        if self._withheld is not None:
            self._write(self._withheld)
        self._stage = _Stage.MESSAGES
        self._heartbeat_at = now + HEARTBEAT_INTERVAL_S
        self._common_overlays = count_common_overlays(self._features, remote)
        uid = self._features.conn_id ^ remote.conn_id
        cipher = self._cipher
        if cipher is None:
            self._events.append(Introduced(remote, uid))
        else:
            self._events.append(
                Introduced(remote, uid, cipher.session_key, cipher.uses_old_password, self._peer_public_key)
            )

    # Messages

    def _deliver(self, message: bytes) -> None:
        if message and message[0] != Tag.HEARTBEAT:
            self._events.append(Received(message[0], message[1:]))

    def _send_message(self, message: bytes) -> None:
        self._write(message if self._cipher is None else self._cipher.seal(message))

    def _write(self, message: bytes) -> None:
        self._outgoing += frame_message(message) if self._version > 1 else encode_stream((BYTES, message))

    def _take_message(self, limit: int) -> bytes | None:
        if self._version > 1:
            message = self._incoming.take_message(limit)
        elif (piece := self._incoming.take_gob_message(limit)) is None:
            message = None
        else:
            # Other types and definitions are rejected, so that the type table cannot grow without bound.
            (message,) = decode_stream(piece, BYTES)
        if message is None or self._cipher is None:
            return message
        try:
            return self._cipher.open(message)
        finally:
            # Sent even if decryption failed, so that the peer can report the mismatch too.
            if self._delayed is not None:
                self._send_message(self._delayed)
                self._delayed = None

    def _close(self, reason: str, code: FailureCode) -> None:
        if self._stage is not _Stage.CLOSED:
            self._stage = _Stage.CLOSED
            self._events.append(Closed(reason, code))
