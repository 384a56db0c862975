"""Runs the Docker SDK's requests on sockets that the caller opens."""

from __future__ import annotations

import socket
from collections.abc import Callable
from typing import Any, Final

import requests
import urllib3
from requests.adapters import HTTPAdapter

#: Returns a connected socket. Raises OSError, or ValueError for an invalid address.
Connect = Callable[[], socket.socket]

#: Threads may need several connections at once.
_MAX_IDLE_CONNECTIONS: Final = 10


class SocketAdapter(HTTPAdapter):
    """Sends each request once, on a socket from `connect`, regardless of the host in its URL."""

    def __init__(self, connect: Connect, *, reuses_connections: bool) -> None:
        super().__init__()
        self._connect = connect
        self._reuses_connections = reuses_connections
        self._pool: _Pool | None = None

    def get_connection_with_tls_context(self, *_: Any, **__: Any) -> urllib3.HTTPConnectionPool:
        if not self._reuses_connections:
            return _SingleUsePool("localhost", connect=self._connect)
        if self._pool is None:
            self._pool = _Pool("localhost", maxsize=_MAX_IDLE_CONNECTIONS, connect=self._connect)
        return self._pool

    def close(self) -> None:
        """Close the idle connections. The adapter remains usable."""
        pool = self._pool
        self._pool = None
        if pool is not None:
            pool.close()


def confine_session(session: requests.Session, adapter: SocketAdapter) -> None:
    """Make a session use only this adapter, and ignore .netrc and the proxy and CA variables."""
    session.trust_env = False
    session.adapters.clear()
    session.mount("http://", adapter)


def unwrap_error(error: BaseException) -> BaseException:
    """Return the original error, usually an OSError, that requests and urllib3 have wrapped."""
    while isinstance(error, requests.RequestException | urllib3.exceptions.HTTPError):
        cause = error.__cause__ or error.__context__
        if cause is None:
            break
        error = cause
    return error


class _Connection(urllib3.connection.HTTPConnection):
    def __init__(self, *args: Any, connect: Connect, **kwargs: Any) -> None:
        super().__init__(*args, **kwargs)
        self._open_socket = connect

    def connect(self) -> None:
        try:
            self.sock = self._open_socket()
        except (OSError, ValueError) as error:
            raise urllib3.exceptions.NewConnectionError(self, str(error)) from error
        self.sock.settimeout(self.timeout)


class _Pool(urllib3.HTTPConnectionPool):
    ConnectionCls = _Connection


class _SingleUsePool(_Pool):
    """Serves one request, and closes its connection when the response has been read."""

    def urlopen(self, *args: Any, **kwargs: Any) -> urllib3.BaseHTTPResponse:
        with self:
            return super().urlopen(*args, **kwargs)
