"""Sends hand-built VXLAN packets, and checks whether a container receives the inner frame."""

from __future__ import annotations

import contextlib
import ctypes
import os
import socket

from tests.kernel.harness.namespaces import call_in
from weave_cli.router.datapath.overlay.vni_header import VXLAN_HEADER

_ETHERTYPE = 0x88B6


def socket_of(user: int, namespace: str, address: str = "0.0.0.0") -> socket.socket:
    """A UDP socket that belongs to that user."""

    def make() -> socket.socket:
        ctypes.CDLL(None).setfsuid(user)  # affects only this short-lived thread
        udp = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
        udp.setsockopt(socket.SOL_SOCKET, socket.SO_BROADCAST, 1)
        udp.bind((address, 0))
        return udp

    return call_in(namespace, make)


def is_delivered(sender: socket.socket, target: tuple[str, int], container: str) -> bool:
    """Whether a frame sent to `target` reaches the container. Closes `sender`."""
    frame = bytes.fromhex(f"ffffffffffff0a0000000099{_ETHERTYPE:x}") + os.urandom(64)
    listener = call_in(
        container, lambda: socket.socket(socket.AF_PACKET, socket.SOCK_RAW, socket.htons(_ETHERTYPE))
    )
    with sender, listener:
        listener.settimeout(0.2)
        for _ in range(5):
            with contextlib.suppress(TimeoutError, PermissionError):
                sender.sendto(VXLAN_HEADER + frame, target)
                if listener.recv(65536) == frame:
                    return True
    return False
