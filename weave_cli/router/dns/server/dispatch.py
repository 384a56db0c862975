"""Responds to queries in the router's event loop, for the servers that belong to one network."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial

from weave_cli.daemon.tasks import Tasks
from weave_cli.router.dns.registry.resolution import Client
from weave_cli.router.dns.server.responses import DnsResponder, PreparedResponses, Unanswered, server_failure
from weave_cli.router.dns.server.upstream import Upstream, respond_deferred


class QueryDispatcher:
    """Responds at once if it can, or else from a task that waits for names or for an upstream server."""

    def __init__(self, responder: DnsResponder, upstream: Upstream) -> None:
        self._responder = responder
        self._upstream = upstream
        self._tasks = Tasks("weaveDNS failed on a query")

    def dispatch(
        self, query: bytes, client: Client, send: Callable[[bytes | None], None], *, over_tcp: bool
    ) -> None:
        """Call `send` once: with the response, or with None if the query is ignored."""
        prepare = partial(self._responder.prepare, query, over_udp=not over_tcp, find_client=lambda: client)
        sender = " ".join(client.interfaces)  # networks can have the same addresses

        async def send_later(reason: Unanswered) -> None:
            send(await respond_deferred(query, reason, prepare, self._upstream, sender, over_tcp=over_tcp))

        prepared = prepare()
        if isinstance(prepared, PreparedResponses):
            send(query[:2] + next(prepared.bodies))
        elif prepared is Unanswered.IGNORE:
            send(None)
        elif self._upstream.reserve(prepared, sender):
            self._tasks.start(send_later(prepared))
        else:
            send(server_failure(query))
