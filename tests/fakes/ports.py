"""TCP ports for listeners that must know their port before they start."""

import socket


def reserve_port() -> socket.socket:
    """While this socket is open, the kernel gives its port only to a listener that asks for it."""
    holder = socket.socket()
    holder.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    holder.bind(("", 0))
    return holder
