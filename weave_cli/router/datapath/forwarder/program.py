"""The main loop of the forwarder: polls the TAP devices and sockets, and calls FrameForwarder."""

from __future__ import annotations

import errno
import gc
import logging
import os
import select
import signal
import socket
import struct
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Final

from weave_cli.base.clock import read_steady
from weave_cli.base.logs import LEVELS, start_logging
from weave_cli.base.peer_names import PeerName, parse_peer_name
from weave_cli.host.system.own_addresses import is_own_address
from weave_cli.net.addresses import Cidr, parse_trusted_subnets
from weave_cli.router.datapath.forwarder.forwarder import CleartextFilter, FrameForwarder
from weave_cli.router.datapath.forwarder.message_codec import decode_message
from weave_cli.router.datapath.forwarder.messages import MAX_MESSAGE_LEN
from weave_cli.router.datapath.forwarder.sockets import Outbox, PacketSocket
from weave_cli.router.datapath.forwarder.tap import Tap

log = logging.getLogger(__name__)

_DESCRIPTOR: Final = struct.Struct("=i")
_ANCILLARY_BYTES: Final = socket.CMSG_SPACE(_DESCRIPTOR.size)

#: An ID that neither Debian nor systemd allocates. Not `nobody`: other programs of that user could signal us.
_USER: Final = 65528

_TAP_GONE: Final = (errno.EBADFD, errno.ENODEV)


@dataclass(frozen=True, slots=True, kw_only=True)
class Arguments:
    """The command line; see messages.py.

    `trusted_subnets`: the allowed sources of unencrypted packets; None if there is no password.
    """

    name: PeerName
    tap: int
    udp: int
    control: int
    log_level: str
    trusted_subnets: tuple[Cidr, ...] | None


def parse_arguments(arguments: Sequence[str]) -> Arguments:
    """Parse the command line; raises ValueError. Only the router writes it, so there is no help."""
    options = dict(zip(arguments[::2], arguments[1::2], strict=True))
    level = options.pop("--log-level", "info")
    subnets = options.pop("--trusted-subnets", None)
    if options.keys() != {"--name", "--tap", "--udp", "--control"} or level not in LEVELS:
        raise ValueError(f"invalid arguments: {' '.join(arguments)}")
    return Arguments(
        name=parse_peer_name(options["--name"]),
        tap=int(options["--tap"]),
        udp=int(options["--udp"]),
        control=int(options["--control"]),
        log_level=level,
        trusted_subnets=None if subnets is None else parse_trusted_subnets(subnets),
    )


def main(arguments: Sequence[str]) -> int:
    """Run until the router closes its end of the control socket."""
    options = parse_arguments(arguments)
    start_logging(options.log_level)
    # Ctrl-C at a terminal reaches this process too, but the router decides when it ends.
    signal.signal(signal.SIGINT, signal.SIG_IGN)
    control = socket.socket(fileno=options.control)
    control.setblocking(False)
    packets = PacketSocket(socket.socket(fileno=options.udp))
    outbox = Outbox(control)
    subnets = options.trusted_subnets
    cleartext_filter = None if subnets is None else CleartextFilter(subnets, is_own_address)
    forwarder = FrameForwarder(options.name, Tap(options.tap), packets, outbox, Tap, cleartext_filter)
    if cleartext_filter:
        # Import it before dropping privileges: the installation may be readable only by root.
        import weave_cli.router.datapath.forwarder.encryption  # noqa: F401
    _drop_privileges()
    # These objects live until the process exits, so the garbage collector can skip them.
    gc.freeze()
    try:
        _run(forwarder, control=control, outbox=outbox, udp=packets.fileno())
    except (BrokenPipeError, ConnectionResetError):
        log.debug("the router closed the control socket")
    except OSError as error:
        if error.errno not in _TAP_GONE:
            raise
        log.warning("the TAP device is gone (%s): the forwarder is exiting", error.strerror)
        return 1
    return 0


def _drop_privileges() -> None:
    """Switch from root to an unprivileged user.

    This process parses packets from the network, and needs no privileges from here on.

    Dropping capabilities is not enough: root's files and the router's control socket would stay accessible.
    """
    if os.getuid() != 0:
        return
    try:
        os.setgroups(())
        os.setresgid(_USER, _USER, _USER)
        os.setresuid(_USER, _USER, _USER)
    except OSError as error:
        log.warning("the forwarder cannot drop root privileges: %s", error.strerror)


def _run(forwarder: FrameForwarder, *, control: socket.socket, outbox: Outbox, udp: int) -> None:
    """Run until the router closes the control socket."""
    poll = select.poll()
    for fd in (control.fileno(), udp):
        poll.register(fd, select.POLLIN)
    buffer = memoryview(bytearray(MAX_MESSAGE_LEN))
    watched: set[int] = set()
    while True:
        if forwarder.ports.keys() != watched:
            for fd in watched:
                poll.unregister(fd)
            watched = set(forwarder.ports)
            for fd in watched:
                poll.register(fd, select.POLLIN)
        wake = forwarder.next_wake()
        timeout_ms = None if wake is None else max(0.0, wake - read_steady()) * 1000
        ready = {fd for fd, _ in poll.poll(timeout_ms)}
        now = read_steady()
        if control.fileno() in ready and not _handle_messages(forwarder, control, buffer, now):
            return
        if udp in ready:
            forwarder.receive(now)
        for fd in ready & forwarder.ports.keys():
            forwarder.capture(fd, now)
        forwarder.flush(now)
        forwarder.on_wake(now)
        is_flushed = outbox.flush()
        poll.modify(control.fileno(), select.POLLIN if is_flushed else select.POLLIN | select.POLLOUT)


def _handle_messages(
    forwarder: FrameForwarder, control: socket.socket, buffer: memoryview, now: float
) -> bool:
    """Handle all pending messages. Returns False if the router closed the control socket."""
    while True:
        try:
            length, ancillary, _, _ = control.recvmsg_into([buffer], _ANCILLARY_BYTES)
        except BlockingIOError:
            return True
        if length == 0:
            return False
        descriptors = [_DESCRIPTOR.unpack(data)[0] for _, _, data in ancillary]
        forwarder.handle_message(decode_message(bytes(buffer[:length])), now, next(iter(descriptors), None))
