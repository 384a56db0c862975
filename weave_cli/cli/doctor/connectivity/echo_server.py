"""A UDP, TCP and multicast echo server that runs in a local container's network namespace."""

from __future__ import annotations

import selectors
import socket
import threading
from collections.abc import Iterator
from contextlib import contextmanager, suppress

from weave_cli.base.names import TEST_GROUP, TEST_PORT
from weave_cli.host.netlink.netns import call_in_namespace
from weave_cli.net.addresses import format_address, is_ipv6


@contextmanager
def echoing(pid: int, address: str) -> Iterator[None]:
    """Serve in the network namespace of process `pid`, in a thread, until the context ends."""
    sockets = call_in_namespace(pid, lambda: _open(address))
    stop_sender, stop_receiver = socket.socketpair()
    thread = threading.Thread(target=_serve, args=(sockets, stop_receiver), name="echo server", daemon=True)
    thread.start()
    try:
        yield
    finally:
        stop_sender.close()
        thread.join()
        stop_receiver.close()
        for sock in sockets:
            sock.close()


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


def _serve(sockets: tuple[socket.socket, socket.socket], stop_receiver: socket.socket) -> None:
    udp, listener = sockets
    with selectors.DefaultSelector() as selector:
        for sock in (udp, listener, stop_receiver):
            selector.register(sock, selectors.EVENT_READ)
        while True:
            for key, _ in selector.select():
                if key.fileobj is stop_receiver:
                    return
                with suppress(OSError):
                    if key.fileobj is udp:
                        payload, sender = udp.recvfrom(65_536)
                        udp.sendto(payload, sender)
                    else:
                        _echo(listener.accept()[0])


def _echo(connection: socket.socket) -> None:
    with connection:
        connection.settimeout(1.0)
        connection.sendall(connection.recv(100))
