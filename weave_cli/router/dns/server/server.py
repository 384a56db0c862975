"""weaveDNS on its address: a thread for UDP, and a thread with an event loop for TCP and upstream servers.

Neither is the router's own event loop: names are answered while that one works, and a flood of questions does
not hold up the mesh.
"""

from __future__ import annotations

import asyncio
import logging
import random
import socket
import threading
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Any, Final

from weave_cli.host.system.host_names import read_resolv_conf
from weave_cli.host.system.own_addresses import is_own_address
from weave_cli.router.dns.server.answers import Answerer, Ready, Unanswered, server_failure
from weave_cli.router.dns.server.client_subnets import ClientSubnets
from weave_cli.router.dns.server.datagrams import ChangingNames, DatagramLoop
from weave_cli.router.dns.server.early_sockets import take_sockets
from weave_cli.router.dns.server.late_answers import answer_late
from weave_cli.router.dns.server.resolv_conf import ResolvConf
from weave_cli.router.dns.server.sockets import ANY_ADDRESS, AnyAddressSocket, wake_reader
from weave_cli.router.dns.server.streams import StreamService
from weave_cli.router.dns.server.upstream import ANSWER_WITHIN_S, Upstream

log = logging.getLogger(__name__)

_DNS_PORT: Final = 53


class DnsServer:
    """Serves the names of a registry; `start` and `stop` may be called from a program with an event loop.

    `domain`: absolute, with final dot. `ttl`: seconds. Servers of `resolv_conf` listen on `upstream_port`.
    """

    def __init__(
        self,
        listen_address: str,
        port: int,
        registry: ChangingNames,
        *,
        domain: str,
        ttl: int = 1,
        resolv_conf: str | Path = "/etc/resolv.conf",
        answer_within_s: float = ANSWER_WITHIN_S,
        upstream_port: int = _DNS_PORT,
        address_may_come: bool = False,
        is_complete: Callable[[], bool] = lambda: True,
        may_recurse: Callable[[Any], bool] = lambda client: True,
    ) -> None:
        """address_may_come: it need not be an address of this host yet.

        is_complete: does the registry have all names, so that others can be denied?
        may_recurse: whether names outside the domain are resolved for this client.
        """
        self._address_may_come = address_may_come
        self._may_recurse = may_recurse
        self.listen_address = listen_address
        self.port = port
        self.ttl = ttl
        self._registry = registry
        self._answerer = Answerer(
            registry, domain=domain, ttl=ttl, rng=random.Random(), is_complete=is_complete
        )
        self._resolv_conf = ResolvConf(partial(read_resolv_conf, str(resolv_conf)), self._is_ours)
        self._answer_within_s = answer_within_s
        self._upstream_port = upstream_port
        self._serving: _Serving | None = None

    def start(self) -> None:
        """Listen and serve. Raises HostError that names the address and who is in the way."""
        assert self._serving is None, "started twice"
        upstream = Upstream(
            self._resolv_conf.servers, port=self._upstream_port, answer_within_s=self._answer_within_s
        )
        sockets = take_sockets(self.listen_address, self.port, may_come=self._address_may_come)
        self._serving = _Serving(
            sockets, self.listen_address, self._registry, self._answerer, upstream, self._may_recurse
        )
        self.port = self._serving.port
        self._serving.start()
        log.info("weaveDNS listens on %s:%d", self.listen_address, self.port)

    def stop(self) -> None:
        """Close the sockets and wait for the threads, which takes no longer than the work in hand."""
        serving, self._serving = self._serving, None
        if serving is not None:
            serving.stop()

    def upstream_servers(self) -> tuple[str, ...]:
        """The servers that names outside the mesh are asked from."""
        return self._resolv_conf.servers()

    def _is_ours(self, server: str) -> bool:
        """Would a question to that server come back to us?"""
        if self.listen_address == ANY_ADDRESS and self.port == _DNS_PORT:
            return is_own_address(server)
        return server == self.listen_address


class _Serving:
    """The sockets and threads of a server that has been started."""

    def __init__(
        self,
        sockets: tuple[socket.socket, socket.socket],
        address: str,
        names: ChangingNames,
        answerer: Answerer,
        upstream: Upstream,
        may_recurse: Callable[[Any], bool],
    ) -> None:
        """sockets: for UDP and TCP, on that address."""
        self._answerer = answerer
        self._find_subnets = find_subnets = ClientSubnets().find
        self._udp, self._tcp = sockets
        self.port: int = self._udp.getsockname()[1]
        self._datagrams = AnyAddressSocket(self._udp) if address == ANY_ADDRESS else self._udp
        self._loop = DatagramLoop(
            self._datagrams, names, answerer, self._answer_late, find_subnets, may_recurse
        )
        self._upstream = upstream
        self._streams = StreamService(answerer, upstream, find_subnets, may_recurse=may_recurse)
        self._relays: set[asyncio.Task[None]] = set()
        self._fast = threading.Thread(target=self._loop.run, name="dns-udp", daemon=True)
        self._slow = threading.Thread(target=self._run_slow_loop, name="dns-tcp", daemon=True)
        self._has_slow_loop = threading.Event()
        self._slow_loop: asyncio.AbstractEventLoop
        self._stopping: asyncio.Event

    def start(self) -> None:
        self._slow.start()
        self._has_slow_loop.wait()
        self._fast.start()

    def stop(self) -> None:
        self._loop.stop()
        wake_reader(self._udp)
        self._fast.join()
        self._slow_loop.call_soon_threadsafe(self._stopping.set)
        self._slow.join()
        self._udp.close()

    def _run_slow_loop(self) -> None:
        asyncio.run(self._serve_slowly())

    async def _serve_slowly(self) -> None:
        self._slow_loop = asyncio.get_running_loop()
        self._stopping = asyncio.Event()
        self._has_slow_loop.set()
        server = await asyncio.start_server(self._streams.accept, sock=self._tcp)
        await self._stopping.wait()
        server.close()

    def _answer_late(self, query: bytes, client: Any) -> bytes | None:
        """Let the slow loop answer; called in the fast thread, which must not wait."""
        if not self._upstream.reserve():
            return server_failure(query)
        self._slow_loop.call_soon_threadsafe(self._start_relay, query, client)
        return None

    def _start_relay(self, query: bytes, client: Any) -> None:
        task = self._slow_loop.create_task(self._relay(query, client))
        self._relays.add(task)
        task.add_done_callback(self._relays.discard)

    async def _relay(self, query: bytes, client: Any) -> None:
        def prepare() -> Ready | Unanswered:
            return self._answerer.prepare(
                query, is_limited=True, find_subnets=lambda: self._find_subnets(client)
            )

        answer = await answer_late(query, prepare, self._upstream, over_tcp=False)
        try:
            if answer is not None:
                self._datagrams.sendto(answer, client)
        except OSError as error:
            log.debug("cannot answer %s: %s", client, error)
