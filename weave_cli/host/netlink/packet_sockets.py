"""Packet sockets that receive only the frames that a filter in the kernel accepts."""

from __future__ import annotations

import ctypes
import socket
import struct
from collections.abc import Sequence
from typing import Final

_ETH_P_ALL: Final = 3
_SO_ATTACH_FILTER: Final = 26


def open_filtered_socket(device: str, program: Sequence[tuple[int, int, int, int]]) -> socket.socket:
    """Return a non-blocking socket for the device's frames in both directions. Raises OSError.

    `program` is classic BPF (the kernel's Documentation/networking/filter.rst). Each instruction has an
    opcode, the jumps if true and if false, and an operand.
    """
    sock = socket.socket(socket.AF_PACKET, socket.SOCK_RAW | socket.SOCK_NONBLOCK, 0)
    try:
        attach_filter(sock, program)
        sock.bind((device, _ETH_P_ALL))
    except OSError:
        sock.close()
        raise
    return sock


def attach_filter(sock: socket.socket, program: Sequence[tuple[int, int, int, int]]) -> None:
    """Replace the socket's classic BPF filter. Frames that are already queued stay. Raises OSError."""
    code = ctypes.create_string_buffer(b"".join(struct.pack("HBBI", *step) for step in program))
    sock.setsockopt(
        socket.SOL_SOCKET, _SO_ATTACH_FILTER, struct.pack("HP", len(program), ctypes.addressof(code))
    )
