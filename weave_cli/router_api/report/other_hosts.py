"""What the router's report says of other hosts beyond what Go routers report."""

from __future__ import annotations

from typing import TypedDict


class PeerLabel(TypedDict):
    """How a peer is called."""

    Name: str
    NickName: str


class UnreachablePeer(PeerLabel):
    """A peer that owns addresses, but is not in the mesh.

    Address: last IP address of its host, empty if unknown. Seconds: for how long it has been unreachable.
    Refusal: why its attempt to connect was refused here in the last minutes; empty if there was none.
    """

    Address: str
    Seconds: int
    Refusal: str


class SilentPeer(PeerLabel):
    """A neighbour whose host stopped responding Seconds ago; its connection may still be open."""

    Address: str
    Seconds: int


class RefusedHost(TypedDict):
    """An IP address whose router was refused in the last minutes; Seconds: since its first attempt."""

    Address: str
    Refusal: str
    Seconds: int
