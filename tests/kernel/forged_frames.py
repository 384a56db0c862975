"""Sends VXLAN packets by hand, and tells whether a container gets the frame inside."""

from __future__ import annotations

import contextlib
import ctypes
import os
import socket

from tests.kernel.namespaces import call_in
from weave_cli.router.datapath.overlay.vni_header import VXLAN_HEADER

_ETHERTYPE = 0x88B6


def socket_of(user: int, namespace: str, address: str = "0.0.0.0") -> socket.socket:
    """A UDP socket that belongs to that user."""

    def make() -> socket.socket:
        ctypes.CDLL(None).setfsuid(user)  # of this thread, which ends
        made = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
        made.setsockopt(socket.SOL_SOCKET, socket.SO_BROADCAST, 1)
        made.bind((address, 0))
        return made

    return call_in(namespace, make)


def is_delivered(sender: socket.socket, target: tuple[str, int], container: str) -> bool:
    """Closes the sender."""
    frame = bytes.fromhex(f"ffffffffffff0a0000000099{_ETHERTYPE:x}") + os.urandom(64)
    ear = call_in(
        container, lambda: socket.socket(socket.AF_PACKET, socket.SOCK_RAW, socket.htons(_ETHERTYPE))
    )
    with sender, ear:
        ear.settimeout(0.2)
        for _ in range(5):
            with contextlib.suppress(TimeoutError, PermissionError):
                sender.sendto(VXLAN_HEADER + frame, target)
                if ear.recv(65536) == frame:
                    return True
    return False
