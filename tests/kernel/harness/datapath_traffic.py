"""Sends and checks traffic between containers."""

from __future__ import annotations

import hashlib
import os
import socket
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager

from tests.kernel.harness.namespaces import call_in, udp_socket

#: The ethertype of the raw frames that tests send.
ETHERTYPE = b"\x90\x00"


def exchange(one: str, other: str, address: str, *, sizes: tuple[int, ...] = (100, 1300, 5000)) -> None:
    """Send datagrams of these sizes and check their echoes. The kernel verifies the checksums.

    Datagrams may be lost while the overlay changes, but only until the first one has been echoed.
    """
    attempts = 5
    with udp_socket(one) as sender, udp_socket(other, port=5000) as receiver:
        for size in sizes:
            raw = os.urandom(size)
            echo = b""
            for _ in range(attempts):
                # Without another attempt, a loaded machine must not turn a delay into a loss.
                timeout_s = 10 / attempts
                sender.settimeout(timeout_s)
                sender.sendto(raw, (address, 5000))
                receiver.settimeout(timeout_s)
                try:
                    data, source = receiver.recvfrom(65_536)
                    receiver.sendto(data, source)
                    echo = sender.recv(65_536)
                    break
                except TimeoutError:
                    continue
            assert echo == raw, f"{size} bytes"
            attempts = 1


class Stream:
    """A TCP connection between two containers that sends random bytes until `end`."""

    def __init__(self, client: str, server: str, address: str) -> None:
        listener = call_in(server, lambda: socket.create_server(("0.0.0.0", 7000)))
        self._sender = call_in(client, lambda: socket.create_connection((address, 7000), timeout=60))
        self._receiver, _ = listener.accept()
        listener.close()
        self._stop = threading.Event()
        self._sent, self._received = hashlib.sha256(), hashlib.sha256()
        self.data = 0
        self._threads = [threading.Thread(target=self._send), threading.Thread(target=self._receive)]
        for thread in self._threads:
            thread.start()

    def wait_for_progress(self, within_s: float = 30) -> None:
        """Wait until more bytes have arrived."""
        before, deadline = self.data, time.monotonic() + within_s
        while self.data < before + 100_000:
            assert time.monotonic() < deadline, "the stream has stalled"
            time.sleep(0.05)

    def end(self) -> None:
        """Stop sending, and check that everything arrived unchanged."""
        self._stop.set()
        for thread in self._threads:
            thread.join(60)
            assert not thread.is_alive()
        self._sender.close()
        self._receiver.close()
        assert self._sent.digest() == self._received.digest()

    def _send(self) -> None:
        while not self._stop.is_set():
            data = os.urandom(20_000)
            self._sender.sendall(data)
            self._sent.update(data)
            time.sleep(0.005)
        self._sender.shutdown(socket.SHUT_WR)

    def _receive(self) -> None:
        while data := self._receiver.recv(65_536):
            self._received.update(data)
            self.data += len(data)


@contextmanager
def stream(client: str, server: str, address: str) -> Iterator[Stream]:
    connection = Stream(client, server, address)
    yield connection
    connection.end()


def receive_test_frames(sock: socket.socket, for_s: float) -> list[bytes]:
    """The frames with ETHERTYPE that arrive within `for_s` seconds."""
    frames = []
    sock.settimeout(0.05)
    deadline = time.monotonic() + for_s
    while time.monotonic() < deadline:
        try:
            frame, link_address = sock.recvfrom(65_536)
        except TimeoutError:
            continue
        if link_address[2] != socket.PACKET_OUTGOING and frame[12:14] == ETHERTYPE:
            frames.append(frame)
    return frames


def mac_of(sock: socket.socket) -> bytes:
    """The address of the device that a packet socket is bound to."""
    mac: bytes = sock.getsockname()[4]
    return mac
