"""The local end of `weave forward`: listens on loopback and passes connections to the relay."""

from __future__ import annotations

import errno
import itertools
import socket
import ssl
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, contextmanager
from functools import partial
from typing import Final, NoReturn

from weave_cli.base.clock import read_steady
from weave_cli.base.error_codes import Code
from weave_cli.base.errors import HostError, WeaveError
from weave_cli.base.escaping import escape_line
from weave_cli.base.host_port import join_host_port
from weave_cli.cli.forward.frames import (
    PING_INTERVAL_S,
    Destination,
    Frame,
    Kind,
    decode_destination,
    decode_error,
)
from weave_cli.cli.forward.tunnel import LinkClosedError, Tunnel
from weave_cli.deploy.helper.helper_container import STDOUT, FrameReader, HelperConnectionError

#: Further clients wait in the listen queue. With the window, this bounds the memory of both ends.
MAX_CONNECTIONS: Final = 500

_READ_SIZE: Final = 1 << 18
_WOULD_BLOCK: Final = (BlockingIOError, ssl.SSLWantReadError, ssl.SSLWantWriteError)
_ACCEPT_PAUSE_S: Final = 0.1
_MAX_STDERR_BYTES: Final = 2000


@contextmanager
def listen_on_loopback(port: int) -> Iterator[list[socket.socket]]:
    """Listen on 127.0.0.1, and on ::1 if this machine has it. 0 chooses a free port. Raises HostError."""
    with ExitStack() as stack:
        listeners: list[socket.socket] = []
        for address, family in (("127.0.0.1", socket.AF_INET), ("::1", socket.AF_INET6)):
            try:
                listener = socket.create_server((address, port), family=family, backlog=socket.SOMAXCONN)
            except OSError as error:
                # With another program on ::1, clients of `localhost` would reach that one.
                if listeners and error.errno != errno.EADDRINUSE:
                    continue
                raise _cannot_listen(address, port, error) from error
            listeners.append(stack.enter_context(listener))
            listener.setblocking(False)
            port = listener.getsockname()[1]
        yield listeners


def _cannot_listen(address: str, port: int, error: OSError) -> HostError:
    reasons = {errno.EADDRINUSE: "the port is in use", errno.EACCES: "only root may use this port"}
    return HostError(
        f"cannot listen on {join_host_port(address, port)}: {reasons.get(error.errno or 0, error.strerror)}",
        hint="Give another LOCAL_PORT as the second argument, or 0 for any free port.",
        code=Code.PORT_IN_USE if error.errno == errno.EADDRINUSE else None,
    )


class _AttachStream:
    """Implements TunnelLink on Docker's attach stream, and keeps the end of the relay's stderr."""

    def __init__(self, sock: socket.socket) -> None:
        sock.setblocking(False)
        self.descriptors = sock.fileno(), sock.fileno()
        self.stderr = b""
        self._sock = sock
        self._reader = FrameReader()

    def read(self) -> bytes:
        # The buffer is larger than a TLS record, so no decrypted data stays hidden from poll.
        try:
            raw = self._sock.recv(_READ_SIZE)
        except _WOULD_BLOCK:
            return b""
        except OSError as error:
            raise LinkClosedError from error
        if not raw:
            raise LinkClosedError
        frames = self._reader.receive(raw)
        errors = b"".join(data for stream, data in frames if stream != STDOUT)
        self.stderr = (self.stderr + errors)[-_MAX_STDERR_BYTES:]
        return b"".join(data for stream, data in frames if stream == STDOUT)

    def write(self, data: bytes) -> int:
        try:
            return self._sock.send(data)
        except _WOULD_BLOCK:
            return 0
        except OSError as error:
            raise LinkClosedError from error


def serve(
    stream: socket.socket,
    listeners: Sequence[socket.socket],
    *,
    on_ready: Callable[[Destination], None],
    on_refused: Callable[[WeaveError], None],
) -> NoReturn:
    """Forward connections until a signal arrives. Raises WeaveError if the relay fails or disappears."""
    link = _AttachStream(stream)
    tunnel = Tunnel(link)
    numbers = itertools.count(1)

    def accept(listener: socket.socket) -> None:
        try:
            sock, _ = listener.accept()
        except (BlockingIOError, ConnectionError):
            return
        except OSError:  # out of file descriptors: the listener stays readable
            time.sleep(_ACCEPT_PAUSE_S)
            return
        tunnel.open(next(numbers), sock)

    accepting = {listener.fileno(): partial(accept, listener) for listener in listeners}
    is_ready = False
    pinged_at = read_steady()
    try:
        while True:
            watched = accepting if is_ready and len(tunnel) < MAX_CONNECTIONS else {}
            for frame in tunnel.step(PING_INTERVAL_S, watched):
                if frame.kind is Kind.READY:
                    is_ready = True
                    on_ready(decode_destination(frame.payload))
                elif frame.kind is Kind.FAILED:
                    raise decode_error(frame.payload)
                elif frame.kind is Kind.RESET and frame.payload:
                    on_refused(decode_error(frame.payload))
            if read_steady() - pinged_at >= PING_INTERVAL_S:
                pinged_at = read_steady()
                tunnel.send(Frame(Kind.PING))
    except LinkClosedError:
        last_line = link.stderr.decode(errors="replace").strip().rpartition("\n")[2]
        raise HelperConnectionError(
            "lost the connection to the helper container"
            + (f": {escape_line(last_line)}" if last_line else ""),
            hint="Check that 'docker version' works, then run 'weave forward' again.",
        ) from None
    finally:
        tunnel.close()
