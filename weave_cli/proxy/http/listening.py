"""The proxy's listeners: TCP ports, Unix sockets with the owner and mode of Docker's, and the beacon.

Unix sockets are created through the host's root directory, so their directories need not be mounted.
"""

from __future__ import annotations

import asyncio
import logging
import os
import socket
import stat
from collections.abc import Callable, Sequence
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Final

from weave_cli.base.constants import PROXY_BEACON, PROXY_DIRECTORY
from weave_cli.base.directories import make_directory
from weave_cli.base.error_codes import Code
from weave_cli.base.errors import HostError
from weave_cli.base.host_files import on_host, real_host_path
from weave_cli.daemon.supervision import supervise
from weave_cli.daemon.tasks import cancel
from weave_cli.daemon.unix_sockets import keep_socket
from weave_cli.host.system.listeners import find_listener
from weave_cli.host.system.unix_sockets import bind_unix_socket
from weave_cli.net.proxy_listeners import ANY_ADDRESS, ListenAddress

log = logging.getLogger(__name__)

#: The kernel's default maximum.
_BACKLOG: Final = 4096
#: Delay after an error that may persist, such as too many open files.
_ACCEPT_RETRY_S: Final = 0.2


class Listener:
    """A listening socket. It is recreated if its file is removed."""

    def __init__(
        self, place: ListenAddress, bind: Callable[[], socket.socket], file: Path | None = None
    ) -> None:
        """Open the listening socket.

        `bind` raises HostError. `file` is the path of a Unix socket as this process sees it.
        """
        self.place = place
        self._bind = bind
        self._file = file
        self._open()

    def _open(self) -> None:
        self._socket = self._bind()
        self._socket.setblocking(False)
        self._socket.listen(_BACKLOG)
        self._inode = None if self._file is None else self._file.lstat().st_ino

    async def serve(self, on_client: Callable[[socket.socket], None]) -> None:
        """Accept clients, forever."""
        accept = partial(supervise, f"clients of {self.place}", partial(self._accept, on_client))
        accepting = accept()

        async def listen_again() -> None:
            nonlocal accepting
            await cancel(accepting)
            self.close()
            self._open()
            accepting = accept()

        try:
            await (accepting if self._file is None else keep_socket(str(self._file), listen_again))
        finally:
            await cancel(accepting)

    async def _accept(self, on_client: Callable[[socket.socket], None]) -> None:
        while True:
            try:
                client, _ = await asyncio.get_running_loop().sock_accept(self._socket)
            except OSError as error:
                log.error("cannot accept a client at %s: %s", self.place, error.strerror)
                await asyncio.sleep(_ACCEPT_RETRY_S)
            else:
                on_client(client)

    def close(self) -> None:
        """Stop listening, and remove the file if it is still ours. Idempotent."""
        self._socket.close()
        with suppress(OSError):
            if self._file is not None and self._file.lstat().st_ino == self._inode:
                self._file.unlink()
        self._inode = None


def open_listener(place: ListenAddress, *, like: str) -> Listener:
    """Listen; a unix socket gets the owner and mode of the socket `like`. Raises HostError."""
    if place.path is None:
        return Listener(place, partial(_bind_port, place))
    file = on_host(real_host_path(place.path))
    return Listener(place, partial(_bind_path, place, file, like), file)


def open_beacon() -> Listener:
    """Open the socket that reports the proxy's addresses. Raises HostError if another proxy is running."""

    def bind() -> socket.socket:
        try:
            return bind_unix_socket(on_host(PROXY_BEACON), mode=0o666)
        except OSError as error:
            raise HostError(
                f"cannot listen on {PROXY_BEACON}: {error.strerror}",
                hint="Is another proxy running on this host? See 'docker ps' and 'ss -lxp'.",
            ) from None

    return Listener(ListenAddress(path=PROXY_BEACON), bind, on_host(PROXY_BEACON))


def announce(addresses: Sequence[str], client: socket.socket) -> None:
    """Send the addresses to a beacon client. They fit into a new socket's buffer, so this never blocks."""
    with client, suppress(OSError):  # it may have disconnected
        client.send("".join(f"{address}\n" for address in addresses).encode())


def _bind_port(place: ListenAddress) -> socket.socket:
    try:
        family, _, _, _, address = socket.getaddrinfo(
            place.address or ANY_ADDRESS, place.port, type=socket.SOCK_STREAM, flags=socket.AI_PASSIVE
        )[0]
    except socket.gaierror as error:
        raise _listen_error(place, error.strerror, "Specify an address of this host with -H.") from None
    sock = socket.socket(family, socket.SOCK_STREAM)
    try:
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        sock.bind(address)
    except OSError as error:
        sock.close()
        owner = find_listener("tcp", place.port, str(address[0]))
        if owner is None:
            raise _listen_error(place, error.strerror, "Specify an address of this host with -H.") from None
        hint = "Stop that program, or choose another port with -H."
        raise _listen_error(place, f"in use by {owner}", hint, Code.PORT_IN_USE) from None
    return sock


def _bind_path(place: ListenAddress, file: Path, like: str) -> socket.socket:
    if file.parent == on_host(real_host_path(PROXY_DIRECTORY)):
        make_directory(file.parent, mode=0o755)
    try:
        if os.path.lexists(file) and not stat.S_ISSOCK(file.lstat().st_mode):
            raise _listen_error(place, "the path exists and is not a socket", "Choose another path with -H.")
        # Bind through a directory descriptor, because socket paths are limited to 108 bytes.
        directory = os.open(file.parent, os.O_PATH | os.O_DIRECTORY)
        try:
            short_path = Path(f"/proc/self/fd/{directory}", file.name)
            sock = bind_unix_socket(short_path, mode=0o600)
            if os.path.exists(like):
                template = os.stat(like)
                os.chown(short_path, template.st_uid, template.st_gid)
                short_path.chmod(stat.S_IMODE(template.st_mode))
        finally:
            os.close(directory)
    except (FileExistsError, BlockingIOError, TimeoutError):  # the last two: its backlog is full
        hint = "Stop that program, or choose another path with -H."
        raise _listen_error(place, "another program is listening on it", hint, Code.PORT_IN_USE) from None
    except OSError as error:
        hint = f"Does the directory {Path(place.path or '').parent} exist on this host?"
        raise _listen_error(place, error.strerror, hint) from None
    return sock


def _listen_error(place: ListenAddress, reason: str | None, hint: str, code: Code | None = None) -> HostError:
    return HostError(f"cannot listen on {place}: {reason}", hint=hint, code=code)
