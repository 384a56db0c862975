"""Starts the forwarder, exchanges messages with it, and restarts it when it dies.

The child inherits the TAP device, the UDP socket and one end of a socket pair. It exits when the other end
closes, so it never outlives the router.
"""

from __future__ import annotations

import asyncio
import logging
import os
import socket
import sys
from collections import deque
from collections.abc import Callable
from contextlib import suppress
from typing import Final

from weave_cli.base.backoff import Backoff
from weave_cli.base.peer_names import PeerName, format_peer_name
from weave_cli.daemon.supervision import supervise
from weave_cli.daemon.tasks import cancel
from weave_cli.net.addresses import Cidr
from weave_cli.router.datapath.forwarder.message_codec import decode_message, encode_message
from weave_cli.router.datapath.forwarder.messages import MAX_MESSAGE_LEN, Message, ToProcess

log = logging.getLogger(__name__)

#: The delay before a restart doubles up to the maximum, and is reset after _STABLE_S of uptime.
_MIN_BACKOFF_S: Final = 0.1
_MAX_BACKOFF_S: Final = 10.0
_STABLE_S: Final = 60.0
#: How long the process may take to exit.
_GRACE_S: Final = 2.0
#: Messages to read before yielding to other tasks.
_BATCH: Final = 64
#: With more queued messages than this, the process is considered hung.
_MAX_QUEUED: Final = 20_000


class SleeveProcess:
    """The child process and its control socket. Messages sent while it is not running are dropped."""

    def __init__(
        self,
        name: PeerName,
        *,
        trusted_subnets: tuple[Cidr, ...] | None,
        on_start: Callable[[], None],
        on_message: Callable[[Message], None],
        on_end: Callable[[str], None],
    ) -> None:
        """Prepare the forwarder without starting it.

        `trusted_subnets`: the allowed sources of unencrypted packets; None if there is no password.

        `on_start` must send the full state to each new process. `on_end` gets the reason when one dies.
        """
        self._name = name
        self._trusted_subnets = trusted_subnets
        self._on_start = on_start
        self._on_message = on_message
        self._on_end = on_end
        self._process: asyncio.subprocess.Process | None = None
        self._control: socket.socket | None = None
        self._queue: deque[tuple[bytes, int | None]] = deque()
        self._supervisor: asyncio.Task[None] | None = None

    @property
    def pid(self) -> int | None:
        """The PID; None if the process is not running."""
        return self._process.pid if self._process is not None else None

    async def start(self, tap: int, udp: socket.socket) -> None:
        """Start the process with these descriptors, and restart it whenever it dies."""
        await self._spawn(tap, udp)
        self._supervisor = supervise("forwarder", lambda: self._keep_running(tap, udp))

    async def stop(self) -> None:
        """Stop the process, and kill it if it does not exit in time."""
        if self._supervisor is not None:
            await cancel(self._supervisor)
            self._supervisor = None
        self._close_control()
        process = self._process
        self._process = None
        if process is None:
            return
        try:
            async with asyncio.timeout(_GRACE_S):
                await process.wait()
        except TimeoutError:
            log.warning("the forwarder did not exit: killing it")
            with suppress(ProcessLookupError):
                process.kill()
            await process.wait()

    def send(self, message: ToProcess, descriptor: int | None = None) -> None:
        """Send a message, in order. The process gets a copy of the descriptor."""
        if self._control is None:
            return
        packet = encode_message(message)
        if not self._queue and self._try_send(packet, descriptor):
            return
        # Duplicate the descriptor: the caller may close it before it is sent.
        self._queue.append((packet, None if descriptor is None else os.dup(descriptor)))
        if len(self._queue) == 1:
            asyncio.get_running_loop().add_writer(self._control, self._on_writable)
        elif len(self._queue) > _MAX_QUEUED and self._process is not None:
            log.error("the forwarder is not reading its messages: killing it")
            self._close_control()
            with suppress(ProcessLookupError):
                self._process.kill()

    async def _spawn(self, tap: int, udp: socket.socket) -> None:
        ours, theirs = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
        try:
            subnets = self._trusted_subnets
            level = logging.getLevelName(logging.getLogger().getEffectiveLevel()).lower()
            self._process = await asyncio.create_subprocess_exec(
                *(sys.executable, "-m", "weave_cli.router.datapath.forwarder"),
                *("--name", format_peer_name(self._name)),
                *("--tap", str(tap), "--udp", str(udp.fileno()), "--control", str(theirs.fileno())),
                *("--log-level", level),
                *(() if subnets is None else ("--trusted-subnets", ",".join(map(str, subnets)))),
                stdin=asyncio.subprocess.DEVNULL,
                pass_fds=(tap, udp.fileno(), theirs.fileno()),
                # Ctrl-C at a terminal must reach only the router, which then stops the process cleanly.
                start_new_session=True,
            )
        except BaseException:
            ours.close()
            raise
        finally:
            theirs.close()
        ours.setblocking(False)
        self._control = ours
        asyncio.get_running_loop().add_reader(ours, self._on_readable)
        self._on_start()

    async def _keep_running(self, tap: int, udp: socket.socket) -> None:
        loop = asyncio.get_running_loop()
        backoff = Backoff(_MIN_BACKOFF_S, _MAX_BACKOFF_S)
        started_at = loop.time()
        while True:
            if self._process is not None:
                status = await self._process.wait()
                self._process = None
                self._close_control()
                reason = f"the forwarder ended with status {status}"
                log.error("%s: restarting it", reason)
                self._on_end(reason)
            if loop.time() - started_at > _STABLE_S:
                backoff.reset()
            await asyncio.sleep(backoff.take())
            started_at = loop.time()
            try:
                await self._spawn(tap, udp)
            except OSError as error:
                log.error("cannot start the forwarder: %s", error)

    def _on_readable(self) -> None:
        for _ in range(_BATCH):
            if self._control is None:
                return
            try:
                packet = self._control.recv(MAX_MESSAGE_LEN)
            except BlockingIOError:
                return
            except OSError:
                packet = b""
            if not packet:
                # The process has exited; `_keep_running` cleans up.
                asyncio.get_running_loop().remove_reader(self._control)
                return
            try:
                self._on_message(decode_message(packet))
            except ValueError as error:
                log.error("%s", error)

    def _on_writable(self) -> None:
        assert self._control is not None
        while self._queue and self._try_send(*self._queue[0]):
            _, descriptor = self._queue.popleft()
            if descriptor is not None:
                os.close(descriptor)
        if not self._queue:
            asyncio.get_running_loop().remove_writer(self._control)

    def _try_send(self, packet: bytes, descriptor: int | None) -> bool:
        """Send a message to the forwarder without blocking; return False if the socket is full."""
        assert self._control is not None
        try:
            if descriptor is None:
                self._control.send(packet)
            else:
                socket.send_fds(self._control, [packet], [descriptor])
        except BlockingIOError:
            return False
        except OSError as error:
            # Either the process has exited and the next one gets the full state, or the message is too large.
            log.warning("cannot send %d bytes to the forwarder: %s", len(packet), error)
        return True

    def _close_control(self) -> None:
        if self._control is not None:
            loop = asyncio.get_running_loop()
            loop.remove_reader(self._control)
            loop.remove_writer(self._control)
            self._control.close()
            self._control = None
        for _, descriptor in self._queue:
            if descriptor is not None:
                os.close(descriptor)
        self._queue.clear()
