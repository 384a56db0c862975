"""One TCP connection to a peer: moves bytes between its socket and its WireConnection."""

from __future__ import annotations

import asyncio
import errno
import logging
import socket
import struct
from collections.abc import Callable, Collection, Mapping
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING, Final, Protocol

from weave_cli.base.connection_failures import Failure, FailureCode
from weave_cli.base.errors import LocalProtocolError
from weave_cli.base.host_port import join_host_port
from weave_cli.base.peer_names import UNKNOWN_PEER, PeerName
from weave_cli.daemon.tasks import align_timer
from weave_cli.daemon.timers import Timer
from weave_cli.host.netlink.ip_sockets import read_ip
from weave_cli.host.system.own_addresses import has_moved, is_own_address
from weave_cli.host.system.tcp_info import (
    Silence,
    enable_keepalive,
    read_round_trip_us,
    read_silence,
    set_first_probe,
)
from weave_cli.host.system.tcp_owner import find_tcp_owner
from weave_cli.router.wire.connection import Closed, Introduced, JoinRequested, Received, WireConnection
from weave_cli.router.wire.intro import MIN_PROTOCOL_VERSION, PROTOCOL_MAGIC, REFUSAL_HEADER, Features

if TYPE_CHECKING:
    from weave_cli.router.wire.session_keys import Secret

log = logging.getLogger(__name__)

#: Time for the peer to read our last message.
_CLOSE_DELAY_S: Final = 0.3

SOCKET_ERROR_CODES: Final = {
    errno.ECONNREFUSED: FailureCode.CONNECTION_REFUSED,
    errno.EHOSTUNREACH: FailureCode.UNREACHABLE,
    errno.ENETUNREACH: FailureCode.UNREACHABLE,
    errno.ETIMEDOUT: FailureCode.DIAL_TIMEOUT,
}


@dataclass(frozen=True, slots=True, kw_only=True)
class Introduction:
    """The settings for the handshake on every connection.

    host: the local address to bind to; None for any. features: called with the remote IP address for each
    connection, because each has its own ID. make_secret: creates a secret for each connection; None without a
    password. has_old_password: a previous password is also accepted. admits: whether an IP address may
    connect to us. list_expected: the peers that may connect from an IP address although it is not admitted.
    """

    features: Callable[[str], Features]
    admits: Callable[[str], bool]
    list_expected: Callable[[str], Collection[PeerName]] = lambda _: ()
    host: str | None = None
    make_secret: Callable[[], Secret] | None = None
    has_old_password: bool = False
    lowest_version: int = MIN_PROTOCOL_VERSION


class Gate(Protocol):
    """Decides which connections of an encrypted mesh belong to members."""

    def prepare(self, link: PeerLink, secret: Secret) -> tuple[Secret, Mapping[str, str]]:
        """Return the secret for a new link's handshake, given that of the password, and extra features."""

    def admit(self, link: PeerLink, introduced: Introduced) -> bool:
        """Whether the link may enter the mesh. If not, the gate closes it, now or later."""

    def receive(self, link: PeerLink, payload: bytes) -> None:
        """Handle a MEMBERS message. Raises RemoteProtocolError."""

    def answer_join(self, link: PeerLink, request: bytes) -> bytes:
        """Return the response to a host that wants to join."""

    def closed(self, link: PeerLink) -> None: ...


class LinkListener(Protocol):
    """Receives the events of links."""

    gate: Gate | None

    def link_connected(self, link: PeerLink) -> None: ...

    def link_features(self, link: PeerLink) -> Mapping[str, str]: ...

    def link_introduced(self, link: PeerLink, introduced: Introduced) -> None: ...

    def link_received(self, link: PeerLink, tag: int, payload: bytes) -> None: ...

    def link_writable(self, link: PeerLink) -> None: ...

    def link_closed(self, link: PeerLink, failure: Failure) -> None: ...


class PeerLink(asyncio.Protocol):
    """A connection that reports its events to a LinkListener."""

    def __init__(
        self,
        number: int,
        runner: LinkListener,
        introduction: Introduction,
        clock: Callable[[], float],
        target: str | None,
        on_accepted: Callable[[PeerLink], None],
    ) -> None:
        """Create the link for one TCP connection.

        target: the dialled address, as configured or discovered; None for an inbound connection.

        on_accepted: called for an inbound connection once its remote address is known; may close the link.
        """
        self.number = number
        self.address = target or ""
        #: The remote peer and the link's name in logs; set after the introduction.
        self.peer = UNKNOWN_PEER
        self.label = ""
        self.outbound = target is not None
        self.remote_ip = ""
        self.introduced = False
        #: Whether the client is `weave launch --join`.
        self.is_join = False
        #: Whether the client's address is not admitted. Only the start of its header is read.
        self.is_stranger = False
        #: Set if the address is only a candidate, or is not admitted: whether we expect the router there.
        self.is_expected: Callable[[Features], bool] | None = None
        #: The features that the mesh node added to our introduction.
        self.own_features: Mapping[str, str] = {}
        #: False once the peer is known not to have our password.
        self.has_password = True
        #: True if the peer has only our previous password.
        self.uses_old_password = False
        #: Encrypts the frames of this connection; None before the handshake and for unencrypted frames.
        self.session_key: bytes | None = None
        self.writable = True
        self._runner = runner
        self._introduction = introduction
        self._clock = clock
        self._on_accepted = on_accepted
        self._wire: WireConnection | None = None
        self._transport: asyncio.Transport | None = None
        self._socket: socket.socket | None = None
        self._local_ip = ""
        self._timer = Timer("connection heartbeats", self._on_timer)
        self._timer_at = 0.0
        self._idle_s = 1
        self._is_watched = False
        self._closed = False
        self._verdict: Failure | None = None
        self._stranger_header = b""

    @property
    def is_refused_router(self) -> bool:
        """Whether the client was refused for its address, and speaks our protocol, unlike a scanner."""
        return self._stranger_header == PROTOCOL_MAGIC

    def send(self, *messages: tuple[int, bytes]) -> None:
        """Send messages, each a tag and a payload."""
        if self._closed or self._wire is None:
            return
        for tag, payload in messages:
            try:
                self._wire.send(tag, payload, self._clock())
            except LocalProtocolError as error:
                log.error("->[%s]: message not sent: %s", self.address, error)
        self._flush()

    def round_trip_us(self) -> int | None:
        """The round-trip time in microseconds; None if unknown."""
        return None if self._socket is None or self._closed else read_round_trip_us(self._socket)

    def silence(self) -> Silence | None:
        """How long the peer's host has been silent; None if unknown."""
        return None if self._socket is None or self._closed else read_silence(self._socket)

    def probe_after(self, idle_s: int) -> int:
        """Set the idle time before the first keepalive probe; returns the time that is in effect."""
        if idle_s != self._idle_s and self._socket is not None and not self._is_watched:
            self._idle_s = idle_s
            set_first_probe(self._socket, idle_s)
        return self._idle_s

    def watch_closely(self) -> None:
        """Send keepalive probes every second from now on, regardless of the number of neighbours."""
        self.probe_after(1)
        self._is_watched = True

    def is_from_unprivileged_user(self) -> bool:
        """Whether the remote end is a local process that does not run as root."""
        if self._transport is None:
            return False
        if self.remote_ip != self._local_ip and not is_own_address(self.remote_ip):
            return False
        get_info = self._transport.get_extra_info  # not the socket, which forgets its peer after a reset
        return find_tcp_owner(get_info("peername")[:2], get_info("sockname")[:2]) != 0

    def has_lost_address(self) -> bool:
        """Whether this host's address has changed since the connection was made."""
        return self._local_ip != "" and has_moved(self._local_ip, self.remote_ip)

    def close_soon(self, failure: Failure, delay_s: float | None = None) -> None:
        """Close after a delay, so that the peer receives what we sent, which may explain a refusal."""
        self._verdict = failure  # also if the peer closes first
        asyncio.get_running_loop().call_later(delay_s or _CLOSE_DELAY_S, self.close, failure)

    def close(self, failure: Failure) -> None:
        """Close the connection. The runner is notified exactly once, whichever side closed it."""
        if self._closed:
            return
        self._closed = True
        self._timer.cancel()
        if self._transport:
            # Not close(): a peer that does not read could keep the connection open indefinitely.
            self._transport.abort()
        self._runner.link_closed(self, self._verdict or failure)

    # asyncio.Protocol

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        assert isinstance(transport, asyncio.Transport)
        self._transport = transport
        connection: socket.socket = transport.get_extra_info("socket")
        self._socket = connection
        connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        enable_keepalive(connection)
        # Peers treat a reset as a normal close, and closed connections must not linger
        # (docs/protocol/mesh.md).
        connection.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
        if (remote := transport.get_extra_info("peername")) is None:
            self.close(Failure("connection reset by peer"))
            return
        self.remote_ip = host = read_ip(remote)
        self._local_ip = read_ip(connection.getsockname())
        self.address = self.address or join_host_port(host, remote[1])
        if self.outbound:
            self._runner.link_connected(self)
        else:
            self._check_address()
            self._on_accepted(self)
            if self._closed:
                return
            if self.is_stranger:
                transport.write(REFUSAL_HEADER)
                self.close_soon(Failure("the address is not admitted"))
                return
        introduction = self._introduction
        features = introduction.features(host)
        self.own_features = self._runner.link_features(self)
        extra = {**features.extra, **self.own_features}
        secret = None if introduction.make_secret is None else introduction.make_secret()
        if secret is not None and (gate := self._runner.gate) is not None:
            secret, proof = gate.prepare(self, secret)
            extra |= proof
        self._wire = WireConnection(
            initiator=self.outbound,
            features=replace(features, extra=extra),
            now=self._clock(),
            secret=secret,
            lowest_version=introduction.lowest_version,
            is_expected=self.is_expected,
        )
        self._process_events()

    def data_received(self, data: bytes) -> None:
        if not self._closed and self._wire is not None:
            self._wire.receive(data, self._clock())
            self._process_events()
        elif self.is_stranger:
            self._stranger_header = (self._stranger_header + data)[: len(PROTOCOL_MAGIC)]

    def eof_received(self) -> None:
        if not self._closed and self._wire is not None:
            self._wire.receive_eof(self._clock())
            self._process_events()

    def connection_lost(self, error: Exception | None) -> None:
        if error is None or isinstance(error, ConnectionResetError | BrokenPipeError):
            # Go routers close connections with a reset (docs/protocol/mesh.md).
            self.eof_received()
        self.close(_describe_loss(error))

    def pause_writing(self) -> None:
        self.writable = False

    def resume_writing(self) -> None:
        self.writable = True
        self._runner.link_writable(self)

    def _check_address(self) -> None:
        if self._introduction.admits(self.remote_ip):
            return
        if names := self._introduction.list_expected(self.remote_ip):
            self.is_expected = lambda features: features.name in names
        else:
            self.is_stranger = True

    def _process_events(self) -> None:
        """Pass the protocol's events to the runner, then send pending data and set the timer."""
        while not self._closed and self._wire is not None and (event := self._wire.next_event()):
            match event:
                case Introduced():
                    self.introduced = True
                    self.uses_old_password = event.uses_old_password
                    self._runner.link_introduced(self, event)
                case JoinRequested(request=request):
                    self.is_join = True
                    gate = self._runner.gate
                    self._wire.answer_join(b"" if gate is None else gate.answer_join(self, request))
                case Received(tag=tag, payload=payload):
                    self._runner.link_received(self, tag, payload)
                case Closed():
                    self.has_password = event.has_password
                    self._flush()
                    self.close(event.failure)
        self._flush()

    def _flush(self) -> None:
        if self._closed or self._transport is None or self._wire is None:
            return
        if (data := self._wire.data_to_send()) and not self._transport.is_closing():
            self._transport.write(data)
        wake = self._wire.next_wake()
        # Most messages postpone the deadline. Letting the timer fire early is cheaper than replacing it.
        if wake is not None and (self._timer.due is None or wake < self._timer_at):
            self._timer_at = wake
            now = self._clock()
            self._timer.start(align_timer(wake, now) - now)

    def _on_timer(self) -> None:
        if self._wire is not None:
            self._wire.on_wake(self._clock())
            self._process_events()


def _describe_loss(error: Exception | None) -> Failure:
    if error is None:
        return Failure("connection closed")
    if isinstance(error, TimeoutError):
        return Failure(str(error), FailureCode.TIMEOUT)
    return Failure(str(error), SOCKET_ERROR_CODES.get(getattr(error, "errno", 0), FailureCode.OTHER))
