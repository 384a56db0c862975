"""The sleeve process: waits for the TAP device, the UDP socket and the router, and calls FrameForwarder."""

from __future__ import annotations

import errno
import gc
import logging
import os
import select
import signal
import socket
import struct
import time
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Final

from weave_cli.base.logs import LEVELS, start_logging
from weave_cli.base.names import PeerName, parse_peer_name
from weave_cli.net.addresses import Cidr, parse_trusted_subnets
from weave_cli.router.datapath.forwarder.clear_packets import ClearPackets
from weave_cli.router.datapath.forwarder.forwarder import FrameForwarder
from weave_cli.router.datapath.forwarder.message_codec import decode_message
from weave_cli.router.datapath.forwarder.messages import LARGEST_MESSAGE
from weave_cli.router.datapath.forwarder.outbox import Outbox
from weave_cli.router.datapath.forwarder.packet_socket import PacketSocket
from weave_cli.router.datapath.forwarder.tap import Tap

log = logging.getLogger(__name__)

_DESCRIPTOR: Final = struct.Struct("=i")
_ANCILLARY_BYTES: Final = socket.CMSG_SPACE(_DESCRIPTOR.size)

#: An ID that neither Debian nor systemd gives out. Other programs run as `nobody`, and could signal us.
_USER: Final = 65528

_TAP_GONE: Final = (errno.EBADFD, errno.ENODEV)


@dataclass(frozen=True, slots=True, kw_only=True)
class Arguments:
    """What the router passes at the start; see messages.py.

    trusted_subnets: where packets may come from in clear; None without a password, as all are in clear then.
    """

    name: PeerName
    tap: int
    udp: int
    control: int
    log_level: str
    trusted_subnets: tuple[Cidr, ...] | None = None


def parse_arguments(arguments: Sequence[str]) -> Arguments:
    """Parse the command line; raises ValueError. Only the router writes it, so there is no help."""
    told = dict(zip(arguments[::2], arguments[1::2], strict=True))
    level = told.pop("--log-level", "info")
    subnets = told.pop("--trusted-subnets", None)
    if told.keys() != {"--name", "--tap", "--udp", "--control"} or level not in LEVELS:
        raise ValueError(f"arguments that a router does not give: {' '.join(arguments)}")
    return Arguments(
        name=parse_peer_name(told["--name"]),
        tap=int(told["--tap"]),
        udp=int(told["--udp"]),
        control=int(told["--control"]),
        log_level=level,
        trusted_subnets=None if subnets is None else parse_trusted_subnets(subnets),
    )


def main(arguments: Sequence[str]) -> int:
    """Run until the router closes its end of the control socket."""
    told = parse_arguments(arguments)
    start_logging(told.log_level)
    # Ctrl-C at a terminal reaches this process too, but the router decides when it ends.
    signal.signal(signal.SIGINT, signal.SIG_IGN)
    control = socket.socket(fileno=told.control)
    control.setblocking(False)
    packets = PacketSocket(socket.socket(fileno=told.udp))
    outbox = Outbox(control)
    clear_packets = ClearPackets(told.trusted_subnets) if told.trusted_subnets is not None else None
    forwarder = FrameForwarder(told.name, Tap(told.tap), packets, outbox, Tap, clear_packets)
    if clear_packets:
        # Now, as the installation may be readable for root only.
        import weave_cli.router.datapath.forwarder.encryption  # noqa: F401
    _give_up_root()
    # What exists now lives until the end: the garbage collector need not look at it again.
    gc.freeze()
    try:
        _run(forwarder, control=control, outbox=outbox, udp=packets.fileno())
    except (BrokenPipeError, ConnectionResetError):
        log.debug("the router closed its end")
    except OSError as error:
        if error.errno not in _TAP_GONE:
            raise
        log.warning("the TAP device is gone (%s): the sleeve process ends", error.strerror)
        return 1
    return 0


def _give_up_root() -> None:
    """This process parses packets from the network, and needs no privileges from here on.

    Dropping capabilities alone is not enough: root's files and the router's control socket would stay open.
    """
    if os.getuid() != 0:
        return
    try:
        os.setgroups(())
        os.setresgid(_USER, _USER, _USER)
        os.setresuid(_USER, _USER, _USER)
    except OSError as error:
        log.warning("the sleeve process goes on as root: %s", error.strerror)


def _run(forwarder: FrameForwarder, *, control: socket.socket, outbox: Outbox, udp: int) -> None:
    """Returns when the router is gone."""
    poll = select.poll()
    for fd in (control.fileno(), udp):
        poll.register(fd, select.POLLIN)
    buffer = memoryview(bytearray(LARGEST_MESSAGE))
    watched: set[int] = set()
    while True:
        if forwarder.ports.keys() != watched:
            for fd in watched:
                poll.unregister(fd)
            watched = set(forwarder.ports)
            for fd in watched:
                poll.register(fd, select.POLLIN)
        wake = forwarder.next_wake()
        patience_ms = None if wake is None else max(0.0, wake - time.monotonic()) * 1000
        ready = {fd for fd, _ in poll.poll(patience_ms)}
        now = time.monotonic()
        if control.fileno() in ready and not _handle_messages(forwarder, control, buffer, now):
            return
        if udp in ready:
            forwarder.receive(now)
        for fd in ready & forwarder.ports.keys():
            forwarder.capture(fd, now)
        forwarder.flush(now)
        forwarder.on_wake(now)
        all_told = outbox.flush()
        poll.modify(control.fileno(), select.POLLIN if all_told else select.POLLIN | select.POLLOUT)


def _handle_messages(
    forwarder: FrameForwarder, control: socket.socket, buffer: memoryview, now: float
) -> bool:
    """False if the router closed its end."""
    while True:
        try:
            length, ancillary, _, _ = control.recvmsg_into([buffer], _ANCILLARY_BYTES)
        except BlockingIOError:
            return True
        if length == 0:
            return False
        descriptors = [_DESCRIPTOR.unpack(data)[0] for _, _, data in ancillary]
        forwarder.handle_message(decode_message(bytes(buffer[:length])), now, next(iter(descriptors), None))
