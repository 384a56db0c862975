"""Access control of the HTTP API: any client may read, only root may make changes.

Changes arrive on a Unix socket that only root can open. Web pages in a local browser can also reach the TCP
port; their requests are recognized by the browser's headers or by a foreign host name.
"""

from __future__ import annotations

import asyncio
import re
import socket
from collections.abc import Mapping
from typing import Final

from weave_cli.base.control_socket import TcpChanges
from weave_cli.base.errors import HostError
from weave_cli.host.system.tcp_owner import find_tcp_owner
from weave_cli.host.system.unix_sockets import bind_unix_socket
from weave_cli.router_api.endpoints import COMMAND_AGENT

#: The `facts` inquiry changes nothing; other inquiries make each peer open a port temporarily.
_READ_ONLY_PATHS: Final = re.compile(r"/inquiry/facts|(?!/inquiry/).*", re.DOTALL)
_LOCAL_HOST: Final = re.compile(
    r"(?:localhost\.?|127(?:\.\d{1,3}){3}|\[[0:]*:0*1\])(?::\d{1,5})?", re.ASCII | re.I
)
_FOREIGN_FETCH_SITES: Final = ("cross-site", "same-site")


def is_change(method: str, path: str) -> bool:
    """Whether the request changes something on this host or on a peer."""
    return method not in ("GET", "HEAD") or not _READ_ONLY_PATHS.fullmatch(path)


def detect_browser_request(headers: Mapping[str, str], *, is_local: bool) -> str | None:
    """Return why the request seems to come from a web page, or None.

    is_local: the server listens on loopback, so a foreign host name indicates DNS rebinding.
    """
    if "Origin" in headers:
        return f"it comes from a web page: {headers['Origin']!r:.80}"
    if headers.get("Sec-Fetch-Site", "").lower() in _FOREIGN_FETCH_SITES:
        return "it comes from a web page"
    host = headers.get("Host", "")
    if is_local and host and not _LOCAL_HOST.fullmatch(host):
        return f"it is for another host: {host!r:.80}"
    return None


def is_unprivileged_command(headers: Mapping[str, str], transport: asyncio.BaseTransport | None) -> bool:
    """Whether the client is a `weave` command on this host that does not run as root."""
    if headers.get("User-Agent") != COMMAND_AGENT or transport is None:
        return False
    return find_user(transport) not in (0, None)


def explain_refusal(socket: str | None) -> str:
    """The error text for a refused change over TCP. socket: the root socket's path on the host, if any."""
    if socket is None:
        return "only root on this host may change the router"
    return (
        "only root may change the router, through its socket: "
        f"'curl --unix-socket {socket} http://localhost/...'; relaunch the router with "
        f"WEAVE_HTTP_CHANGES={TcpChanges.ROOT} to also accept changes from root over TCP"
    )


class AccessPolicy:
    """Decides which clients of one listener may change the router."""

    def __init__(self, changes: TcpChanges | None, *, is_loopback: bool, root_socket: str | None) -> None:
        """Create the policy for one listener.

        changes: who may make changes over TCP; None for a socket that only root can open.
        """
        self._changes = changes
        self.is_tcp = changes is not None
        self.is_loopback = is_loopback
        self.root_socket = root_socket
        """The path of the control socket, to suggest to refused clients."""

    def may_change(self, transport: asyncio.BaseTransport | None) -> bool:
        return self._changes is TcpChanges.ANYONE or self.is_root(transport)

    def is_root(self, transport: asyncio.BaseTransport | None) -> bool:
        """Whether the client is root, on a listener that accepts changes."""
        match self._changes:
            case None:
                return True
            case TcpChanges.ROOT | TcpChanges.ANYONE:
                return transport is not None and find_user(transport) == 0
        return False


def find_user(transport: asyncio.BaseTransport) -> int | None:
    """User ID of a TCP client; None if it is not on this host."""
    client = transport.get_extra_info("peername")
    server = transport.get_extra_info("sockname")
    sock = transport.get_extra_info("socket")
    if client is None or server is None or sock.family not in (socket.AF_INET, socket.AF_INET6):
        return None
    return find_tcp_owner(client[:2], server[:2])


def open_root_socket(path: str) -> socket.socket:
    """Bind a socket that only root can connect to. Raises HostError."""
    try:
        return bind_unix_socket(path, mode=0o600)
    except OSError as error:
        raise HostError(
            f"cannot listen on {path} for the HTTP API: {error.strerror or error}",
            hint="Check that its directory is writable.",
        ) from error
