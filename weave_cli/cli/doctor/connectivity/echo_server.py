"""A UDP, TCP and multicast echo server that runs in a local container's network namespace."""

from __future__ import annotations

import select
import socket
import threading
from collections.abc import Iterator
from contextlib import contextmanager, suppress

from weave_cli.base.constants import TEST_GROUP, TEST_PORT
from weave_cli.host.netlink.netns import call_in_namespace
from weave_cli.net.addresses import format_address, is_ipv6


@contextmanager
def echoing(pid: int, address: str) -> Iterator[None]:
    """Run an echo server in the network namespace of process `pid`, in a thread, until the context ends."""
    udp, listener = call_in_namespace(pid, lambda: _open(address))
    stop_sender, stop_receiver = socket.socketpair()
    with udp, listener, stop_receiver:
        thread = threading.Thread(target=_serve, args=(udp, listener, stop_receiver), daemon=True)
        thread.start()
        try:
            yield
        finally:
            stop_sender.close()
            thread.join()


def _open(address: str) -> tuple[socket.socket, socket.socket]:
    """Open a UDP socket that has joined the multicast group, and a TCP listener."""
    if is_ipv6(address):  # every node is a member of ff02::1
        udp = socket.socket(socket.AF_INET6, socket.SOCK_DGRAM)
        udp.bind(("::", TEST_PORT))
        return udp, socket.create_server((address, TEST_PORT), family=socket.AF_INET6)
    udp = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
    udp.bind(("0.0.0.0", TEST_PORT))
    membership = socket.inet_aton(format_address(TEST_GROUP)) + socket.inet_aton(address)
    udp.setsockopt(socket.IPPROTO_IP, socket.IP_ADD_MEMBERSHIP, membership)
    return udp, socket.create_server((address, TEST_PORT))


def _serve(udp: socket.socket, listener: socket.socket, stop_receiver: socket.socket) -> None:
    while stop_receiver not in (ready := select.select([udp, listener, stop_receiver], [], [])[0]):
        with suppress(OSError):
            if udp in ready:
                udp.sendto(*udp.recvfrom(65_536))
            if listener in ready:
                with listener.accept()[0] as connection:
                    connection.settimeout(1.0)
                    connection.sendall(connection.recv(100))
