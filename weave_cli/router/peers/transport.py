"""Listens on the mesh port and dials peers. Each TCP connection becomes a PeerLink."""

from __future__ import annotations

import asyncio
import logging
import os
import socket
from collections import Counter
from collections.abc import Callable
from functools import partial
from typing import Final

from weave_cli.base.connection_failures import Failure, FailureCode
from weave_cli.base.errors import HostError
from weave_cli.base.host_port import host_of, split_host_port
from weave_cli.base.peer_names import UNKNOWN_PEER, PeerName
from weave_cli.daemon.descriptors import ACCEPT_BATCH, find_capacity, restore_backlog
from weave_cli.daemon.rate_limited_log import RateLimitedLog
from weave_cli.daemon.tasks import Tasks
from weave_cli.host.netlink.ip_sockets import bind_missing_address, family_of, has_ipv6
from weave_cli.host.system.listeners import describe_bind_error
from weave_cli.host.system.own_addresses import is_missing_address, lacks_family
from weave_cli.net.addresses import is_ipv6
from weave_cli.router.peers.peer_link import SOCKET_ERROR_CODES, Introduction, LinkListener, PeerLink
from weave_cli.router.peers.unknown_routers import UnknownRouters

log = logging.getLogger(__name__)

_DIAL_TIMEOUT_S: Final = 10.0
#: Limit on accepted connections with an unfinished handshake, so that clients cannot exhaust memory. Beyond
#: it, the address with the most such connections loses one.
_MAX_HANDSHAKES: Final = 200
#: Scanners connect to every public host, all day.
_STRANGER_LOG_INTERVAL_S: Final = 3600.0


class Transport:
    """Creates links for inbound connections and for dialled addresses."""

    def __init__(
        self,
        runner: LinkListener,
        introduction: Introduction,
        clock: Callable[[], float],
        port: int,
    ) -> None:
        self._runner = runner
        self._introduction = introduction
        self._clock = clock
        self._port = port
        self._server: asyncio.Server | None = None
        self._ipv6_error = ""
        self._links: set[PeerLink] = set()
        self._is_stopping = False
        self._next_number = 1
        self.unknown_routers = UnknownRouters(introduction.admits)
        self._dials = Tasks("cannot dial a peer")
        self._refusals = RateLimitedLog(log, logging.WARNING)
        self._strangers = RateLimitedLog(log, logging.INFO, interval_s=_STRANGER_LOG_INTERVAL_S)

    async def listen(self, ipv6_error: str = "") -> None:
        """Accept peers. ipv6_error: why IPv6 is unavailable. Raises HostError naming the port's owner."""
        self._ipv6_error = ipv6_error
        local_host = self._introduction.host
        wildcards = ["0.0.0.0"] if ipv6_error or not has_ipv6() else ["0.0.0.0", "::"]
        loop = asyncio.get_running_loop()
        accept = partial(self._new_link, None)
        try:
            if local_host and local_host not in ("0.0.0.0", "::"):
                sock = bind_missing_address(local_host, self._port)
                self._server = await loop.create_server(accept, sock=sock, backlog=ACCEPT_BATCH)
            else:
                hosts = [local_host] if local_host == "0.0.0.0" else wildcards
                self._server = await loop.create_server(
                    accept, hosts, self._port, backlog=ACCEPT_BATCH, reuse_address=True
                )
            restore_backlog(self._server)
        except OSError as error:
            reason = describe_bind_error("tcp", self._port, error)
            raise HostError(
                f"cannot listen on TCP port {self._port} for peers: {reason}",
                hint="Stop that program, or choose another port, the same on all hosts, with WEAVE_PORT.",
            ) from error

    def dial(self, address: str, on_failure: Callable[[str, Failure], None]) -> None:
        """Connect to `ip:port`. Calls on_failure(address, failure) if no link was created."""
        if self._is_stopping:
            return
        self._dials.start(self._dial(address, on_failure))

    def old_password_users(self) -> list[PeerName] | None:
        """Neighbours that have only our previous password; None if no previous password is configured."""
        if not self._introduction.has_old_password:
            return None
        return sorted({link.peer for link in self._links if link.uses_old_password} - {UNKNOWN_PEER})

    def forget(self, link: PeerLink) -> None:
        self._links.discard(link)
        if link.is_refused_router:
            self.unknown_routers.add(link.remote_ip, self._clock())

    async def stop(self) -> None:
        """Close the listener and all links, and stop dialling."""
        self._is_stopping = True
        self._dials.cancel()
        if self._server:
            self._server.close()
        for link in list(self._links):
            link.close(Failure("router is stopping"))

    def _admit(self, link: PeerLink) -> None:
        if link.is_stranger:
            self._strangers.log("", f"refused {link.remote_ip}: its address is neither private nor known")
            if sum(other.is_stranger for other in self._links) > find_capacity(_MAX_HANDSHAKES):
                link.close(Failure("too many refused connections"))
            return
        # No other router runs on this host. If there is a password, it authenticates the peer instead.
        if self._introduction.make_secret is None and link.is_from_unprivileged_user():
            self.forget(link)
            self._refusals.log(
                "local user", "refused a local process on the mesh port: it does not run as root"
            )
            link.close(Failure("local processes must run as root"))
            return
        self._limit_handshakes()

    def _limit_handshakes(self) -> None:
        """Drop the newest connection of the busiest address, so that one client cannot lock out others."""
        handshakes = [
            link for link in self._links if not (link.introduced or link.outbound or link.is_stranger)
        ]
        if len(handshakes) <= find_capacity(_MAX_HANDSHAKES):
            return
        (busiest, count), *_ = Counter(link.remote_ip for link in handshakes).most_common(1)
        self._refusals.log(
            busiest,
            f"too many connections without introduction: refusing one from {busiest}, which has {count}",
        )
        newest = max((link for link in handshakes if link.remote_ip == busiest), key=lambda link: link.number)
        self.forget(newest)
        newest.close(Failure("too many connections without introduction"))

    def _new_link(self, target: str | None) -> PeerLink:
        link = PeerLink(self._next_number, self._runner, self._introduction, self._clock, target, self._admit)
        self._next_number += 1
        self._links.add(link)
        return link

    async def _dial(self, address: str, on_failure: Callable[[str, Failure], None]) -> None:
        local_host = None if self._introduction.host == "::" else self._introduction.host
        host, port = split_host_port(address)
        if reason := self._check_family(host, local_host):
            code = FailureCode.NO_IPV6 if is_ipv6(host) else FailureCode.NO_IPV4
            on_failure(address, Failure(f"dial tcp {address}: {reason}", code))
            return
        if local_host and is_missing_address(local_host):
            reason = f"waiting for {local_host}, the address of --host"
            on_failure(address, Failure(f"dial tcp {address}: {reason}", FailureCode.DIAL_FAILED))
            return
        loop = asyncio.get_running_loop()
        links: list[PeerLink] = []

        def make_link() -> PeerLink:
            links.append(self._new_link(address))
            return links[0]

        try:
            async with asyncio.timeout(_DIAL_TIMEOUT_S):
                await loop.create_connection(
                    make_link,
                    host,
                    int(port),
                    family=family_of(host),
                    local_addr=(local_host, 0) if local_host else None,
                )
        except (OSError, ValueError, OverflowError) as error:
            # Not only OSError: addresses come from other peers and may have an invalid port or name.
            failure = _dial_error(address, error)
            if links:
                links[0].close(failure)
            else:
                on_failure(address, failure)

    def _check_family(self, host: str, local_host: str | None) -> str | None:
        """Why this host cannot use the family of this address; None if it can."""
        ipv6 = is_ipv6(host)
        missing = f"this host has no IPv{6 if ipv6 else 4}"
        if local_host is not None and is_ipv6(local_host) != ipv6:
            return f"{missing} for peers, with --host {local_host}"
        if ipv6 and self._ipv6_error:
            return f"{missing}: {self._ipv6_error}"
        return f"{missing} address" if lacks_family(host) else None


def _dial_error(address: str, error: Exception) -> Failure:
    """Convert the exception of a failed dial to a Failure.

    The messages follow those of Go routers in `weave status connections`.
    """
    match error:
        case socket.gaierror():
            return Failure(
                f"lookup {host_of(address)}: {error.strerror or error}".lower(), FailureCode.LOOKUP_FAILED
            )
        case TimeoutError(errno=None):
            return Failure(f"dial tcp {address}: i/o timeout", FailureCode.DIAL_TIMEOUT)
        case OSError(errno=int(number)):
            code = SOCKET_ERROR_CODES.get(number, FailureCode.DIAL_FAILED)
            return Failure(f"dial tcp {address}: connect: {os.strerror(number).lower()}", code)
    return Failure(f"dial tcp {address}: {error}", FailureCode.DIAL_FAILED)
