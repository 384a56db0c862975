"""Programs that were not allowed to change the router: what it reports, and what can be done about it."""

from __future__ import annotations

from typing import TypedDict

from weave_cli.base.control_socket import TcpChanges


class RefusedProgram(TypedDict):
    """A program that wants to change the router over TCP, which is for reading."""

    Program: str
    """As it calls itself: the User-Agent of its requests."""
    User: int | None
    """The number of its user; None if it is on another host, or did not wait for the answer."""
    Address: str
    """Of its last request, with the port."""
    Request: str
    """The last one: method and path."""
    Count: int


def explain_ways_out(user: int | None, socket: str | None) -> str:
    """How such a program can change the router; socket: the router's on the host, if any."""
    allowed = TcpChanges.ANYONE if user else TcpChanges.ROOT
    launch = f"launch the router with WEAVE_HTTP_CHANGES={allowed}"
    if socket is None:
        return f"To allow it, {launch}."
    return f"To allow it, let it use {socket} as root, or {launch}."
