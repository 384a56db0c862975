"""Connects to Docker: over a Unix socket, TCP, TLS or ssh. All of weave's Docker clients use this module.

HTTP_PROXY and similar variables are ignored. The docker CLI honors them for some requests, but never for
`attach` and `exec`, which weave needs on a remote host. So any usable engine is directly reachable.
"""

from __future__ import annotations

import socket
import ssl
from typing import Final
from urllib.parse import urlsplit

from weave_cli.base.docker_endpoint import TlsFiles
from weave_cli.base.host_files import on_host, real_host_path
from weave_cli.base.settings import Settings, host_root
from weave_cli.base.unix_connection import connect_unix
from weave_cli.engine.connection.api_version import add_version
from weave_cli.engine.connection.ssh_transport import connect_by_ssh

_SOCKET_TIMEOUT_S: Final = 60.0
#: For a host that does not respond at all; the docker command waits for minutes.
_CONNECT_TIMEOUT_S: Final = 15.0
_PORTS: Final = {"tcp": 2375, "http": 2375, "https": 2376}


def connect(settings: Settings) -> socket.socket:
    """Return a connected socket that has a timeout. Raises OSError, or ValueError for an invalid address."""
    endpoint = settings.endpoint
    if endpoint.is_socket:
        return _connect_socket(settings.docker_socket)
    if endpoint.is_ssh:
        return connect_by_ssh(endpoint.host or "")
    address = urlsplit(endpoint.host or "")
    if address.scheme not in _PORTS:
        scheme = f"{address.scheme}://" if address.scheme else "an address without scheme"
        raise ValueError(f"{scheme} is not supported; use tcp://, ssh:// or unix://")
    tls = endpoint.tls
    if tls is None and address.scheme == "https":
        tls = TlsFiles()
    return _connect_tcp(address.hostname or "127.0.0.1", address.port or _PORTS[address.scheme], tls)


def request_path(settings: Settings) -> str:
    """Return the prefix of every request path: PATH if the Docker host is tcp://HOST:PORT/PATH."""
    return "" if _has_no_address(settings) else urlsplit(settings.endpoint.host or "").path.rstrip("/")


def request_target(settings: Settings, path: str) -> str:
    """Return a path of Docker's API with the engine's prefix and the API version."""
    return request_path(settings) + add_version(settings, path)


def request_headers(settings: Settings) -> dict[str, str]:
    """Return the headers to send with every request."""
    host = "docker" if _has_no_address(settings) else urlsplit(settings.endpoint.host or "").netloc
    return {"Host": host, **dict(settings.endpoint.headers)}


def _has_no_address(settings: Settings) -> bool:
    return settings.endpoint.is_socket or settings.endpoint.is_ssh


def _connect_socket(path: str) -> socket.socket:
    """Connect to Docker's socket, or in a helper container to the one that has replaced it on the host.

    With live-restore, a container outlasts a restart of Docker, and its mount keeps the old socket.
    """
    try:
        return connect_unix(path, _SOCKET_TIMEOUT_S)
    except ConnectionRefusedError:
        if host_root() is None:
            raise
        return connect_unix(str(on_host(real_host_path(path))), _SOCKET_TIMEOUT_S)


def _connect_tcp(host: str, port: int, tls: TlsFiles | None) -> socket.socket:
    sock = socket.create_connection((host, port), timeout=_CONNECT_TIMEOUT_S)
    try:
        # Lets both sides notice when the other one is gone.
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        return sock if tls is None else _tls_context(tls).wrap_socket(sock, server_hostname=host)
    except BaseException:
        sock.close()
        raise


def _tls_context(files: TlsFiles) -> ssl.SSLContext:
    try:
        context = ssl.create_default_context(cafile=files.ca)
        # Python 3.13 rejects certificates created as in Docker's manual; the docker CLI accepts them.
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
