"""Who may ask the router for what: everybody who reaches it may read, changes are root's.

Changes come through a unix socket that only root can open. A web page in a browser on this host reaches the
TCP port, too: what a browser sends on behalf of a page tells so, or has the name of a foreign host.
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

#: Asking peers for facts changes nothing; other inquiries make each of them open a port for a while.
_READS: Final = re.compile(r"/inquiry/facts|(?!/inquiry/).*", re.DOTALL)
_LOCAL_HOST: Final = re.compile(r"(?:localhost\.?|127(?:\.\d{1,3}){3}|\[::1\])(?::\d{1,5})?", re.ASCII | re.I)
_OF_PAGES: Final = ("cross-site", "same-site")


def is_change(method: str, path: str) -> bool:
    """Does a request change something, here or at a peer?"""
    return method not in ("GET", "HEAD") or not _READS.fullmatch(path)


def find_page(headers: Mapping[str, str], *, is_local: bool) -> str | None:
    """Why the request looks as if a web page made it; None when it does not.

    is_local: the server listens on loopback. A name of another host then leads here because somebody's DNS
    server says so (DNS rebinding).
    """
    if "Origin" in headers:
        return f"it comes from a web page: {headers['Origin']!r:.80}"
    if headers.get("Sec-Fetch-Site", "").lower() in _OF_PAGES:
        return "it comes from a web page"
    host = headers.get("Host", "")
    if is_local and host and not _LOCAL_HOST.fullmatch(host):
        return f"it is for another host: {host!r:.80}"
    return None


def explain_refusal(socket: str | None) -> str:
    """What to do instead of a change over TCP that was refused; socket: the one on the host, if any."""
    if socket is None:
        return "changes of the router are for root of this host only"
    return (
        "changes of the router are for root, through its socket, as in "
        f"'curl --unix-socket {socket} http://localhost/...'; launch the router with "
        f"WEAVE_HTTP_CHANGES={TcpChanges.ROOT} to let root change it over TCP, too"
    )


class Callers:
    """Who is at the other end of connections to one listener, and may they change the router?"""

    def __init__(self, changes: TcpChanges | None, *, are_local: bool, root_socket: str | None) -> None:
        """changes: who may change the router over TCP; None: this is a socket that only root can open."""
        self._changes = changes
        self.are_local = are_local
        self.root_socket = root_socket
        """Named to those who are refused."""

    def may_change(self, transport: asyncio.BaseTransport | None) -> bool:
        match self._changes:
            case None | TcpChanges.ANYONE:
                return True
            case TcpChanges.ROOT:
                return transport is not None and find_user(transport) == 0
        return False


def find_user(transport: asyncio.BaseTransport) -> int | None:
    """User ID of a TCP client; None if it is not on this host."""
    client, server = transport.get_extra_info("peername"), transport.get_extra_info("sockname")
    opened = transport.get_extra_info("socket")
    if client is None or server is None or opened.family != socket.AF_INET:
        return None
    return find_tcp_owner(client[:2], server[:2])


def open_root_socket(path: str) -> socket.socket:
    """A bound socket that nobody but root can connect to. Raises HostError."""
    try:
        return bind_unix_socket(path, mode=0o600)
    except OSError as error:
        raise HostError(
            f"cannot listen on {path} for the HTTP API: {error.strerror or error}",
            hint="Is its directory on a file system that can be written?",
        ) from error
