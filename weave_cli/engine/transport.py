"""Connects to Docker: over a Unix socket, TCP, TLS or ssh. Every client of ours does it here.

HTTP_PROXY and its relatives have no effect. The docker command obeys them for some of its requests, but never
for `attach` and `exec`, which our commands need on another host: what works with it is reached directly.
"""

from __future__ import annotations

import errno
import socket
from typing import TYPE_CHECKING, Final
from urllib.parse import urlsplit

from weave_cli.base.docker_endpoint import TlsFiles
from weave_cli.base.settings import Settings

if TYPE_CHECKING:
    import ssl  # slow to import and rarely needed

_SOCKET_TIMEOUT_S: Final = 60.0
#: For a host that does not answer at all; the docker command waits for minutes.
_CONNECT_TIMEOUT_S: Final = 15.0
_PORTS: Final = {"tcp": 2375, "http": 2375, "https": 2376}


def connect(settings: Settings) -> socket.socket:
    """Connect to the engine, with some timeout set. Raises OSError, or ValueError for an invalid address."""
    endpoint = settings.endpoint
    if endpoint.is_socket:
        return _connect_here(settings.docker_socket)
    if endpoint.is_ssh:
        from weave_cli.engine.ssh_transport import connect_by_ssh

        return connect_by_ssh(endpoint.host or "")
    address = urlsplit(endpoint.host or "")
    if address.scheme not in _PORTS:
        what = f"{address.scheme}://" if address.scheme else "an address without scheme"
        raise ValueError(f"{what} is not supported; use tcp://, ssh:// or unix://")
    tls = endpoint.tls
    if tls is None and address.scheme == "https":
        tls = TlsFiles()
    return _connect_there(address.hostname or "127.0.0.1", address.port or _PORTS[address.scheme], tls)


def request_path(settings: Settings) -> str:
    """What stands before the path of each request: tcp://HOST:PORT/PATH leads to an engine below PATH."""
    return "" if _has_no_address(settings) else urlsplit(settings.endpoint.host or "").path.rstrip("/")


def request_headers(settings: Settings) -> dict[str, str]:
    """Headers of each request."""
    host = "docker" if _has_no_address(settings) else urlsplit(settings.endpoint.host or "").netloc
    return {"Host": host, **dict(settings.endpoint.headers)}


def _has_no_address(settings: Settings) -> bool:
    return settings.endpoint.is_socket or settings.endpoint.is_ssh


def read_head(opened: socket.socket) -> bytes:
    """Status line and headers of an HTTP response, and not a byte more."""
    head = b""
    while not head.endswith(b"\r\n\r\n"):
        byte = opened.recv(1)
        if not byte:
            raise ConnectionResetError(errno.ECONNRESET, "Docker closed the connection")
        head += byte
    return head


def _connect_here(path: str) -> socket.socket:
    opened = socket.socket(socket.AF_UNIX)
    opened.settimeout(_SOCKET_TIMEOUT_S)
    try:
        opened.connect(path)
    except BaseException:
        opened.close()
        raise
    return opened


def _connect_there(host: str, port: int, tls: TlsFiles | None) -> socket.socket:
    opened = socket.create_connection((host, port), timeout=_CONNECT_TIMEOUT_S)
    try:
        # Lets both sides notice when the other one is gone.
        opened.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
        opened.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        return opened if tls is None else _tls_context(tls).wrap_socket(opened, server_hostname=host)
    except BaseException:
        opened.close()
        raise


def _tls_context(files: TlsFiles) -> ssl.SSLContext:
    import ssl

    try:
        context = ssl.create_default_context(cafile=files.ca)
        # Python 3.13 refuses certificates made as Docker's manual says, which docker takes.
        context.verify_flags &= ~ssl.VERIFY_X509_STRICT
        if not files.verifies:
            context.check_hostname = False
            context.verify_mode = ssl.CERT_NONE
        if files.certificate:
            context.load_cert_chain(files.certificate, files.key)
    except ssl.SSLError:
        raise
    except OSError as error:
        raise ssl.SSLError(error.errno, f"cannot read the certificates: {error.strerror}") from error
    return context
