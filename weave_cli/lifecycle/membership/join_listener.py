"""Accepts the connections of an inviter that dials this host (docs/protocol/members.md#dialled-joins).

Any machine can connect, and only a complete response shows which one is the inviter. So clients are served
concurrently, and none of them can end the wait.
"""

from __future__ import annotations

import errno
import selectors
import socket
from collections import Counter
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Final

from weave_cli.base.clock import read_steady
from weave_cli.base.error_codes import Code
from weave_cli.base.errors import HostError, RemoteProtocolError
from weave_cli.host.netlink.ip_sockets import family_of, has_ipv6, make_socket_address, read_ip
from weave_cli.host.system.listeners import describe_bind_error
from weave_cli.net.join_messages import MAX_JOIN_RESPONSE, frame_join_message, parse_join_message
from weave_cli.net.join_token import JOIN_HEADER

#: Each client can make us buffer one response.
MAX_CLIENTS: Final = 16
_CHUNK_SIZE: Final = 64 * 1024


@dataclass(slots=True)
class _Client:
    ip: str
    received: bytearray = field(default_factory=bytearray)
    has_request: bool = False


class JoinListener:
    """Sends one sealed request to each client that asks for it, and collects the responses."""

    def __init__(self, host: str | None, port: int, request: bytes) -> None:
        """Listen on the mesh port. host: from --host. Raises HostError."""
        self._request = request
        self._server = _listen(host, port)
        self._server.setblocking(False)
        #: The oldest comes first.
        self._clients: dict[socket.socket, _Client] = {}
        self._selector = selectors.DefaultSelector()
        self._selector.register(self._server, selectors.EVENT_READ, self._server)

    def close(self) -> None:
        for connection in (self._server, *self._clients):
            connection.close()
        self._selector.close()

    def read_responses(self, limit_s: float) -> Iterator[tuple[str, bytes]]:
        """Yield the IP address and the unverified response of each client, until the time is up."""
        deadline = read_steady() + limit_s
        while (left_s := deadline - read_steady()) > 0:
            for key, _ in self._selector.select(left_s):
                client = self._clients.get(key.data)
                if key.data is self._server:
                    self._accept()
                elif client and (response := self._serve(key.data, client)) is not None:
                    yield client.ip, response

    def _accept(self) -> None:
        with suppress(OSError):  # the client is gone
            connection, address = self._server.accept()
            connection.setblocking(False)
            self._selector.register(connection, selectors.EVENT_READ, connection)
            self._clients[connection] = _Client(read_ip(address))
        if len(self._clients) > MAX_CLIENTS:
            # The busiest address loses its oldest connection, so that it cannot lock out the inviter.
            counts = Counter(client.ip for client in self._clients.values())
            self._drop(max(self._clients, key=lambda connection: counts[self._clients[connection].ip]))

    def _serve(self, connection: socket.socket, client: _Client) -> bytes | None:
        """Read from a client, and return its response once that is complete."""
        response = None
        with suppress(OSError, RemoteProtocolError):
            chunk = connection.recv(_CHUNK_SIZE)
            client.received += chunk
            response = parse_join_message(client.received, MAX_JOIN_RESPONSE)
            if client.received.startswith(JOIN_HEADER) and not client.has_request:
                client.has_request = True
                connection.sendall(JOIN_HEADER + frame_join_message(self._request))
            if chunk and response is None:
                return None
        self._drop(connection)
        return response

    def _drop(self, connection: socket.socket) -> None:
        del self._clients[connection]
        self._selector.unregister(connection)
        connection.close()


def _listen(host: str | None, port: int) -> socket.socket:
    if host is None or host == "::":
        host = "::" if has_ipv6() else "0.0.0.0"
    try:
        address = make_socket_address(host, port)
        return socket.create_server(address, family=family_of(host), dualstack_ipv6=host == "::")
    except OSError as error:
        message = f"cannot wait for the inviter on TCP port {port}: {describe_bind_error('tcp', port, error)}"
        if error.errno == errno.EADDRINUSE:
            hint = "Stop that program. If it is weave, run 'weave stop', then 'weave launch --join TOKEN'."
            raise HostError(message, hint=hint, code=Code.PORT_IN_USE) from error
        hint = "Check that --host is an address of this host."
        raise HostError(message, hint=hint, code=Code.BAD_ADDRESS) from error
