"""TCP between routers: accept, dial, and carry bytes to and from the sans-I/O connections.

This is the only place that touches mesh sockets. It knows nothing of gossip or overlays; MeshRunner is told
what came in, by its methods `link_...`.
"""

from __future__ import annotations

import asyncio
import logging
import os
import socket
import struct
from collections import Counter
from collections.abc import Callable, Mapping
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING, Final

from weave_cli.base.errors import HostError, LocalProtocolError
from weave_cli.base.names import UNKNOWN_PEER, PeerName
from weave_cli.daemon.rate_limited_log import RateLimitedLog
from weave_cli.daemon.timeouts import align_timer
from weave_cli.host.netlink.ip_sockets import family_of, has_ipv6, read_ip
from weave_cli.host.system.listeners import find_listener
from weave_cli.host.system.own_addresses import has_moved, is_own_address, lacks_family
from weave_cli.host.system.tcp_info import (
    Silence,
    enable_keepalive,
    read_round_trip_us,
    read_silence,
    set_first_probe,
)
from weave_cli.host.system.tcp_owner import find_tcp_owner
from weave_cli.net.addresses import is_ipv6, join_host_port, split_host_port
from weave_cli.router.wire.connection import Closed, Introduced, Received, WireConnection
from weave_cli.router.wire.intro import LOWEST_VERSION, Features

if TYPE_CHECKING:
    from weave_cli.router.peers.mesh_runner import MeshRunner
    from weave_cli.router.peers.peer_contacts import PeerContacts
    from weave_cli.router.wire.session_keys import Secret

log = logging.getLogger(__name__)

#: Seconds for the kernel to say whether anybody listens at a dialled address.
_DIAL_TIMEOUT_S: Final = 10.0
#: Accepted connections whose introduction is not complete, so that clients cannot use up memory. When there
#: are more, the address that has the most of them loses one.
_MAX_HANDSHAKES: Final = 200


@dataclass(frozen=True, slots=True, kw_only=True)
class Introduction:
    """What we say of ourselves on every connection, and from where.

    host: the address of this host that connections have; None for any.
    features: made from the address at the other end, for each connection anew, since every one has an id of
    its own. make_secret: a fresh one for each connection; None without password. has_old_password: it is
    accepted as well.
    """

    features: Callable[[str], Features]
    host: str | None = None
    make_secret: Callable[[], Secret] | None = None
    has_old_password: bool = False
    lowest_version: int = LOWEST_VERSION


class PeerLink(asyncio.Protocol):
    """One TCP connection with a peer, from the first byte to the reason of its end."""

    def __init__(
        self,
        number: int,
        owner: MeshRunner,
        introduction: Introduction,
        clock: Callable[[], float],
        target: str | None,
        on_accepted: Callable[[PeerLink], None] = lambda link: None,
        contacts: PeerContacts | None = None,
    ):
        """target: the address we dialled, as it was configured or discovered; None when we accepted.

        on_accepted: called when we did, once the address at the other end is known; may close the link.
        """
        self.number = number
        self.address = target or ""
        #: Who is at the other end, and what logs call the link, once the peer is introduced.
        self.peer = UNKNOWN_PEER
        self.label = ""
        self.outbound = target is not None
        self.remote_ip = ""
        self.introduced = False
        #: What the mesh node added to our introduction.
        self.own_features: Mapping[str, str] = {}
        #: False once the peer has shown that it does not have ours.
        self.has_password = True
        #: True if the peer does not have our new one.
        self.uses_old_password = False
        #: Seals the frames of this connection; None while it is not known, and for those that go in clear.
        self.session_key: bytes | None = None
        self.writable = True
        self._owner = owner
        self._introduction = introduction
        self._clock = clock
        self._on_accepted = on_accepted
        self._contacts = contacts
        self._wire: WireConnection | None = None
        self._transport: asyncio.Transport | None = None
        self._socket: socket.socket | None = None
        self._local_ip = ""
        self._timer: asyncio.TimerHandle | None = None
        self._timer_at = 0.0
        self._idle_s = 1
        self._is_watched = False
        self._closed = False

    def send(self, *messages: tuple[int, bytes]) -> None:
        """Queue messages, each a tag and a payload; they leave at once when the kernel takes them."""
        if self._closed or self._wire is None:
            return
        for tag, payload in messages:
            try:
                self._wire.send(tag, payload, self._clock())
            except LocalProtocolError as error:
                log.error("->[%s]: not sent: %s", self.address, error)
        self._flush()

    def round_trip_us(self) -> int | None:
        """How long a packet takes to the peer and back, in microseconds; None when that is not known."""
        return None if self._socket is None or self._closed else read_round_trip_us(self._socket)

    def silence(self) -> Silence | None:
        """How long the peer's host has not sent anything; None if that is not known."""
        return None if self._socket is None or self._closed else read_silence(self._socket)

    def probe_after(self, idle_s: int) -> int:
        """Let the kernel wait so long before it asks the peer's host; returns for how long it does wait."""
        if idle_s != self._idle_s and self._socket is not None and not self._is_watched:
            self._idle_s = idle_s
            set_first_probe(self._socket, idle_s)
        return self._idle_s

    def watch_closely(self) -> None:
        """From now on the kernel asks every second, however many neighbours there are."""
        self.probe_after(1)
        self._is_watched = True

    def is_of_local_user(self) -> bool:
        """Whether a process of this host is at the other end that is not root's."""
        if self._transport is None:
            return False
        if self.remote_ip != self._local_ip and not is_own_address(self.remote_ip):
            return False
        ask = self._transport.get_extra_info  # not the socket, which forgets its peer after a reset
        return find_tcp_owner(ask("peername")[:2], ask("sockname")[:2]) != 0

    def has_lost_address(self) -> bool:
        """Whether this host has another address now than when the connection began."""
        return self._local_ip != "" and has_moved(self._local_ip, self.remote_ip)

    def close(self, reason: str) -> None:
        """End the connection; its owner hears of it once, whoever ended it."""
        if self._closed:
            return
        self._closed = True
        if self._timer:
            self._timer.cancel()
        if self._transport:
            # Not close(): what a peer does not read would keep the connection for as long as it likes.
            self._transport.abort()
        self._owner.link_closed(self, reason)

    # What asyncio calls

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        assert isinstance(transport, asyncio.Transport)
        self._transport = transport
        connection: socket.socket = transport.get_extra_info("socket")
        self._socket = connection
        connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        enable_keepalive(connection)
        # Peers take a reset for the end, and an ended connection must not linger (docs/protocol/mesh.md).
        connection.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
        if (remote := transport.get_extra_info("peername")) is None:
            self.close("connection reset by peer")
            return
        self.remote_ip = host = read_ip(remote)
        self._local_ip = read_ip(connection.getsockname())
        self.address = self.address or join_host_port(host, remote[1])
        if self.outbound:
            self._owner.link_answered(self)
        else:
            self._on_accepted(self)
            if self._closed:
                return
        say = self._introduction
        features, self.own_features = say.features(host), self._owner.link_features(self)
        self._wire = WireConnection(
            initiator=self.outbound,
            features=replace(features, extra={**features.extra, **self.own_features}),
            now=self._clock(),
            secret=None if say.make_secret is None else say.make_secret(),
            lowest_version=say.lowest_version,
        )
        self._settle()

    def data_received(self, data: bytes) -> None:
        if not self._closed and self._wire is not None:
            self._wire.receive(data, self._clock())
            self._settle()

    def eof_received(self) -> None:
        if not self._closed and self._wire is not None:
            self._wire.receive_eof(self._clock())
            self._settle()

    def connection_lost(self, problem: Exception | None) -> None:
        if problem is None or isinstance(problem, ConnectionResetError | BrokenPipeError):
            # How Go routers end connections (docs/protocol/mesh.md).
            self.eof_received()
        self.close(str(problem) if problem else "connection closed")

    def pause_writing(self) -> None:
        self.writable = False

    def resume_writing(self) -> None:
        self.writable = True
        self._owner.link_writable(self)

    # What happens inside

    def _settle(self) -> None:
        """Tell the owner what the last bytes or the last deadline brought, then send and set the alarm."""
        while not self._closed and self._wire is not None and (event := self._wire.next_event()):
            match event:
                case Introduced():
                    self.introduced = True
                    self.uses_old_password = event.uses_old_password
                    self._owner.link_introduced(self, event)
                    # Of those that were refused, nothing is remembered.
                    if self._contacts and self.peer != UNKNOWN_PEER and not self._closed:
                        self._contacts.introduced(self.peer, event.features.nickname, self.remote_ip)
                case Received(tag=tag, payload=payload):
                    self._owner.link_received(self, tag, payload)
                case Closed(reason=reason, has_password=has_password):
                    self.has_password = has_password
                    if self._contacts and not has_password:
                        self._contacts.refused(self.remote_ip, reason)
                    self._flush()
                    self.close(reason)
        self._flush()

    def _flush(self) -> None:
        if self._closed or self._transport is None or self._wire is None:
            return
        if (data := self._wire.data_to_send()) and not self._transport.is_closing():
            self._transport.write(data)
        wake = self._wire.next_wake()
        # Most messages postpone the deadline. A timer that is early then costs less than a new one for each.
        if wake is not None and (self._timer is None or wake < self._timer_at):
            if self._timer:
                self._timer.cancel()
            self._timer_at = wake
            now = self._clock()
            self._timer = asyncio.get_running_loop().call_later(align_timer(wake, now) - now, self._on_timer)

    def _on_timer(self) -> None:
        self._timer = None
        if self._wire is not None:
            self._wire.on_wake(self._clock())
            self._settle()


class Transport:
    """Makes links: for whoever dials our port, and to the addresses that we are told to dial."""

    def __init__(
        self,
        owner: MeshRunner,
        introduction: Introduction,
        clock: Callable[[], float],
        port: int,
        contacts: PeerContacts | None = None,
    ) -> None:
        self._owner = owner
        self._introduction = introduction
        self._clock = clock
        self._port = port
        self._contacts = contacts
        self._server: asyncio.Server | None = None
        self._ipv6_problem = ""
        self._links: set[PeerLink] = set()
        self._is_stopping = False
        self._next_number = 1
        self._dials: set[asyncio.Task[None]] = set()
        self._refusals = RateLimitedLog(log, logging.WARNING)

    async def listen(self, ipv6_problem: str = "") -> None:
        """Accept peers; raises HostError naming the owner of the port. ipv6_problem: why only IPv4."""
        self._ipv6_problem = ipv6_problem
        own = self._introduction.host
        everywhere = ["0.0.0.0"] if ipv6_problem or not has_ipv6() else ["0.0.0.0", "::"]
        try:
            self._server = await asyncio.get_running_loop().create_server(
                self._accept,
                everywhere if own in (None, "::") else [own or ""],
                self._port,
                backlog=128,
                reuse_address=True,
            )
        except OSError as error:
            owner = find_listener("tcp", self._port)
            raise HostError(
                f"cannot listen on TCP port {self._port} for peers: "
                + (f"in use by {owner}" if owner else str(error.strerror or error)),
                hint="Stop that program, or choose another port, the same on all hosts, with WEAVE_PORT.",
            ) from error

    def dial(self, address: str, on_failure: Callable[[str, str], None]) -> None:
        """Try to connect to `ip:port`; on_failure(address, reason) unless a link came to be."""
        if self._is_stopping:
            return
        task = asyncio.get_running_loop().create_task(self._dial(address, on_failure))
        self._dials.add(task)
        task.add_done_callback(self._dials.discard)

    def old_password_users(self) -> list[PeerName] | None:
        """Neighbours that do not have our new password; None if we have only one."""
        if not self._introduction.has_old_password:
            return None
        return sorted({link.peer for link in self._links if link.uses_old_password} - {UNKNOWN_PEER})

    def forget(self, link: PeerLink) -> None:
        self._links.discard(link)

    async def stop(self) -> None:
        """Close all links and the port; nothing is dialled any more."""
        self._is_stopping = True
        for task in list(self._dials):
            task.cancel()
        if self._server:
            self._server.close()
        for link in list(self._links):
            link.close("router is stopping")

    def _accept(self) -> asyncio.Protocol:
        return self._new_link(None)

    def _admit(self, newcomer: PeerLink) -> None:
        # No other router is on this host. With a password, it is the password that counts.
        if self._introduction.make_secret is None and newcomer.is_of_local_user():
            self.forget(newcomer)
            self._refusals.tell(
                "local user", "refused a local process on the mesh port: it does not run as root"
            )
            newcomer.close("local processes must run as root")
            return
        self._make_room()

    def _make_room(self) -> None:
        """One address cannot keep others out: its newest connection goes, not theirs."""
        handshakes = [link for link in self._links if not (link.introduced or link.outbound)]
        if len(handshakes) <= _MAX_HANDSHAKES:
            return
        (busiest, count), *_ = Counter(link.remote_ip for link in handshakes).most_common(1)
        self._refusals.tell(
            busiest,
            f"too many connections without introduction: refusing one from {busiest}, which has {count}",
        )
        newest = max((link for link in handshakes if link.remote_ip == busiest), key=lambda link: link.number)
        self.forget(newest)
        newest.close("too many connections without introduction")

    def _new_link(self, target: str | None) -> PeerLink:
        link = PeerLink(
            self._next_number,
            self._owner,
            self._introduction,
            self._clock,
            target,
            self._admit,
            self._contacts,
        )
        self._next_number += 1
        self._links.add(link)
        return link

    async def _dial(self, address: str, on_failure: Callable[[str, str], None]) -> None:
        own = None if self._introduction.host == "::" else self._introduction.host
        host, port = split_host_port(address)
        if obstacle := self._find_obstacle(host, own):
            on_failure(address, f"dial tcp {address}: {obstacle}")
            return
        loop = asyncio.get_running_loop()
        made: list[PeerLink] = []

        def make_link() -> PeerLink:
            made.append(self._new_link(address))
            return made[0]

        try:
            async with asyncio.timeout(_DIAL_TIMEOUT_S):
                await loop.create_connection(
                    make_link,
                    host,
                    int(port),
                    family=family_of(host),
                    local_addr=(own, 0) if own else None,
                )
        except (OSError, ValueError, OverflowError) as error:
            # Not only OSError: addresses are what other peers say, and ports or names may be impossible.
            reason = _dial_error(address, error)
            if made:
                made[0].close(reason)
            else:
                on_failure(address, reason)

    def _find_obstacle(self, host: str, own: str | None) -> str | None:
        """Why this host cannot use the family of that address; None if it can."""
        ipv6 = is_ipv6(host)
        lack = f"this host has no IPv{6 if ipv6 else 4}"
        if own is not None and is_ipv6(own) != ipv6:
            return f"{lack} for peers, with --host {own}"
        if ipv6 and self._ipv6_problem:
            return f"{lack}: {self._ipv6_problem}"
        return f"{lack} address" if lacks_family(host) else None


def _dial_error(address: str, problem: Exception) -> str:
    """The reason as `weave status connections` shows it, in the Go routers' form."""
    match problem:
        case socket.gaierror():
            return f"lookup {split_host_port(address)[0]}: {problem.strerror or problem}".lower()
        case TimeoutError(errno=None):
            return f"dial tcp {address}: i/o timeout"
        case OSError(errno=int(errno)):
            return f"dial tcp {address}: connect: {os.strerror(errno).lower()}"
    return f"dial tcp {address}: {problem}"
