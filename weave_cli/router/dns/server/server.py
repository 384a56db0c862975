"""The weaveDNS server: one thread for UDP, and one with an event loop for TCP and upstream queries.

Neither uses the router's event loop, so queries are answered while that loop is busy, and a flood of queries
does not delay the mesh.
"""

from __future__ import annotations

import asyncio
import logging
import random
import socket
import threading
from collections.abc import Callable, Sequence
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Any, Final

from weave_cli.base.constants import DNS_PORT
from weave_cli.base.host_port import WILDCARDS, join_host_port
from weave_cli.daemon.event_loop import run_event_loop
from weave_cli.daemon.tasks import Tasks
from weave_cli.host.system.host_names import read_resolv_conf
from weave_cli.host.system.own_addresses import is_own_address
from weave_cli.host.system.socket_handover import is_handover_served, leave_socket
from weave_cli.router.dns.server.clients import ClientFinder, read_client_ip
from weave_cli.router.dns.server.datagrams import DatagramLoop, VersionedNames
from weave_cli.router.dns.server.loops import LoopGuard
from weave_cli.router.dns.server.resolv_conf import ResolvConf, parse_nameservers
from weave_cli.router.dns.server.responses import DnsResponder, Unanswered, server_failure
from weave_cli.router.dns.server.sockets import AnyAddressSocket, take_sockets, wake_reader
from weave_cli.router.dns.server.streams import StreamService
from weave_cli.router.dns.server.upstream import RESPONSE_TIMEOUT_S, Upstream, respond_deferred

log = logging.getLogger(__name__)

_WAKE_LIMIT_S: Final = 3.0


class DnsServer:
    """Serves the names of a registry; `start` and `stop` may be called from a program with an event loop.

    `domain` is absolute, with the trailing dot, and `ttl` is in seconds. The servers in `resolv_conf` are
    queried on `upstream_port`.
    """

    def __init__(
        self,
        listen_address: str,
        port: int,
        registry: VersionedNames,
        *,
        domain: str,
        ttl: int = 1,
        resolv_conf: str | Path = "/etc/resolv.conf",
        read_replaced: Callable[[], Sequence[str]] = tuple,
        response_timeout_s: float = RESPONSE_TIMEOUT_S,
        upstream_port: int = DNS_PORT,
        freebind: bool = False,
        is_complete: Callable[[], bool],
        may_recurse: Callable[[Any], bool],
    ) -> None:
        """Configure the server without opening its sockets.

        `read_replaced` returns the servers that take precedence over those in `resolv_conf`.
        `freebind` allows listening on an address that this host does not have yet.

        `is_complete` returns whether the registry has all names, so that unknown ones get NXDOMAIN.
        `may_recurse` returns whether names outside the domain are resolved for a client.
        """
        self._freebind = freebind
        self._may_recurse = may_recurse
        self.listen_address = listen_address
        self.port = port
        self.spare_port: int | None = None
        """The port on which `start` listens instead, while the firewall redirects queries from `port`."""
        self.ttl = ttl
        self._registry = registry
        self._responder = DnsResponder(
            registry, domain=domain, ttl=ttl, rng=random.Random(), is_complete=is_complete
        )
        self._resolv_conf = ResolvConf(
            partial(read_resolv_conf, str(resolv_conf), self._is_listed),
            self._is_ours,
            read_replaced=read_replaced,
        )
        self.loops = LoopGuard(
            self._resolv_conf.replaced_servers, self._resolv_conf.servers, random.SystemRandom()
        )
        self._response_timeout_s = response_timeout_s
        self._upstream_port = upstream_port
        self._running: _RunningServer | None = None

    @property
    def endpoint(self) -> str:
        """The address and port to which clients send, as ADDRESS:PORT."""
        return join_host_port(self.listen_address, str(self.port))

    def start(self) -> None:
        """Listen and serve. Raises HostError, which names the address and any process that is using it."""
        assert self._running is None, "started twice"
        upstream = Upstream(self.loops, port=self._upstream_port, response_timeout_s=self._response_timeout_s)
        sockets = take_sockets(self.listen_address, self.spare_port or self.port, freebind=self._freebind)
        self._running = _RunningServer(sockets, self._registry, self._responder, upstream, self._may_recurse)
        self.port = self.port or self._running.port
        self._running.start()
        log.info("weaveDNS listens on %s", join_host_port(self.listen_address, self._running.port))

    def stop(self) -> None:
        """Close the sockets and join the threads, without waiting for pending queries."""
        running = self._running
        self._running = None
        if running is not None:
            running.stop()

    def upstream_servers(self) -> tuple[str, ...]:
        """The servers that resolve names outside the mesh."""
        return self._resolv_conf.replaced_servers() or self._resolv_conf.servers()

    def _is_listed(self, resolv_conf: str) -> bool:
        return any(map(self._is_ours, parse_nameservers(resolv_conf)))

    def _is_ours(self, server: str) -> bool:
        """Whether a query to that server would come back to us."""
        if self.listen_address in WILDCARDS and self.port == DNS_PORT:
            return is_own_address(server)
        return server == self.listen_address


class _RunningServer:
    """The sockets and threads of a server that has been started."""

    def __init__(
        self,
        sockets: tuple[socket.socket, socket.socket],
        names: VersionedNames,
        responder: DnsResponder,
        upstream: Upstream,
        may_recurse: Callable[[Any], bool],
    ) -> None:
        """Create the threads that serve the sockets, without starting them.

        `sockets` are the UDP and the TCP socket.
        """
        self._responder = responder
        self._find_client = find_client = ClientFinder().find
        self._udp, self._tcp = sockets
        address, self.port = self._udp.getsockname()[:2]
        self._datagrams = AnyAddressSocket(self._udp) if address in WILDCARDS else self._udp
        self._udp_loop = DatagramLoop(
            self._datagrams, names, responder, self._defer, find_client, may_recurse
        )
        self._upstream = upstream
        self._streams = StreamService(responder, upstream, find_client, may_recurse=may_recurse)
        self._relays = Tasks("weaveDNS failed on a query")
        self._udp_thread = threading.Thread(target=self._udp_loop.run, name="dns-udp", daemon=True)
        self._async_thread = threading.Thread(target=self._run_event_loop, name="dns-tcp", daemon=True)
        self._has_event_loop = threading.Event()
        self._event_loop: asyncio.AbstractEventLoop
        self._stopping: asyncio.Event

    def start(self) -> None:
        self._async_thread.start()
        self._has_event_loop.wait()
        self._udp_thread.start()

    def stop(self) -> None:
        self._udp_loop.stop()
        if is_handover_served() and self._stop_reader_with_packet():
            leave_socket(self._udp)
        else:
            wake_reader(self._udp)
            self._udp_thread.join()
        self._event_loop.call_soon_threadsafe(self._stopping.set)
        self._async_thread.join()
        self._udp.close()

    def _stop_reader_with_packet(self) -> bool:
        """End the UDP thread without making the socket unusable; False if a firewall drops the packet."""
        with suppress(OSError):
            self._udp.sendto(b"", self._udp.getsockname())
            self._udp_thread.join(_WAKE_LIMIT_S)
        return not self._udp_thread.is_alive()

    def _run_event_loop(self) -> None:
        run_event_loop(self._serve_async())

    async def _serve_async(self) -> None:
        self._event_loop = asyncio.get_running_loop()
        self._stopping = asyncio.Event()
        self._has_event_loop.set()
        server = await self._streams.listen(self._tcp)
        await self._stopping.wait()
        # asyncio leaks a connection that it has accepted, but not yet set up, when its server closes.
        self._event_loop.remove_reader(self._tcp)
        await asyncio.sleep(0)
        server.close()

    def _defer(self, query: bytes, client: Any, reason: Unanswered) -> bytes | None:
        """Hand a query to the event loop. Called in the UDP thread, which must not block."""
        if not self._upstream.reserve(reason, read_client_ip(client)):
            return server_failure(query)
        self._event_loop.call_soon_threadsafe(self._relays.start, self._relay(query, client, reason))
        return None

    async def _relay(self, query: bytes, client: Any, reason: Unanswered) -> None:
        find_client = partial(self._find_client, client)
        prepare = partial(self._responder.prepare, query, over_udp=True, find_client=find_client)
        response = await respond_deferred(
            query, reason, prepare, self._upstream, read_client_ip(client), over_tcp=False
        )
        try:
            if response is not None:
                self._datagrams.sendto(response, client)
        except OSError as error:
            log.debug("cannot respond to %s: %s", client, error)
