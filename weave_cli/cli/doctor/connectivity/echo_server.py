"""Echo server in a container of this host, for UDP, TCP and multicast."""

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
    waker, woken = socket.socketpair()
    thread = threading.Thread(target=_serve, args=(sockets, woken), name="echo server", daemon=True)
    thread.start()
    try:
        yield
    finally:
        waker.close()
        thread.join()
        woken.close()
        for one in sockets:
            one.close()


def _open(address: str) -> tuple[socket.socket, socket.socket]:
    """A UDP socket that has joined the multicast group, and a TCP listener."""
    if is_ipv6(address):  # everybody is in ff02::1
        datagrams = socket.socket(socket.AF_INET6, socket.SOCK_DGRAM)
        datagrams.bind(("::", TEST_PORT))
        return datagrams, socket.create_server((address, TEST_PORT), family=socket.AF_INET6)
    datagrams = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
    datagrams.bind(("0.0.0.0", TEST_PORT))
    membership = socket.inet_aton(format_address(TEST_GROUP)) + socket.inet_aton(address)
    datagrams.setsockopt(socket.IPPROTO_IP, socket.IP_ADD_MEMBERSHIP, membership)
    return datagrams, socket.create_server((address, TEST_PORT))


def _serve(sockets: tuple[socket.socket, socket.socket], woken: socket.socket) -> None:
    datagrams, listener = sockets
    with selectors.DefaultSelector() as selector:
        for one in (datagrams, listener, woken):
            selector.register(one, selectors.EVENT_READ)
        while True:
            for key, _ in selector.select():
                if key.fileobj is woken:
                    return
                with suppress(OSError):
                    if key.fileobj is datagrams:
                        payload, sender = datagrams.recvfrom(65_536)
                        datagrams.sendto(payload, sender)
                    else:
                        _echo(listener.accept()[0])


def _echo(connection: socket.socket) -> None:
    with connection:
        connection.settimeout(1.0)
        connection.sendall(connection.recv(100))
