"""Peer names: 48-bit integers that are written like MAC addresses. See docs/protocol/mesh.md. No I/O."""

from __future__ import annotations

import re
from typing import Final, NewType

from weave_cli.base.error_codes import Code
from weave_cli.base.errors import UsageError

PeerName = NewType("PeerName", int)

#: Means "no peer" on the wire; never a router's own name.
UNKNOWN_PEER: Final = PeerName(0)

_GROUP = re.compile(r"[0-9a-fA-F]{1,2}", re.ASCII)
_FULL_NAME: Final = re.compile("(?:[0-9a-f]{2}:){5}[0-9a-f]{2}")


def parse_peer_name(text: str) -> PeerName:
    """Parse six hex groups, or fewer with `::` for the zero groups. Raises UsageError."""
    if _FULL_NAME.fullmatch(text):  # gossip has this form, once for each host in the mesh
        return PeerName(int(text.replace(":", ""), 16))
    invalid = UsageError(
        f"invalid peer name: {text!r}",
        hint="A peer name looks like a MAC address: 7a:42:00:00:00:01.",
        code=Code.BAD_PEER_NAME,
    )
    before, shortened, after = text.partition("::")
    if not shortened:
        groups = text.split(":")
        if len(groups) != 6:
            raise invalid
    else:
        head = before.split(":") if before else []
        tail = after.split(":") if after else []
        if not 1 <= len(head) + len(tail) <= 4:
            raise invalid
        groups = [*head, *["0"] * (6 - len(head) - len(tail)), *tail]
    if not all(_GROUP.fullmatch(group) for group in groups):
        raise invalid
    return PeerName(int.from_bytes(bytes(int(group, 16) for group in groups), "big"))


def format_peer_name(name: int) -> str:
    """Format as six lower-case, two-digit hex groups."""
    return name.to_bytes(6, "big").hex(":")


def pack_peer_name(name: int) -> bytes:
    return name.to_bytes(6, "big")


def unpack_peer_name(data: bytes) -> PeerName:
    """Decode six bytes. The caller must check the length."""
    return PeerName(int.from_bytes(data, "big"))
