"""Refuses to send what would crash a Go router (docs/protocol/mesh.md#what-ends-a-go-router).

This covers overlay control messages. Duplicate names, empty unicasts, and rings that take unused ranges from
others are prevented where these messages are made: nameserver.gossip, mesh.channels and ipam.ring.
"""

from __future__ import annotations

from weave_cli.base.errors import LocalProtocolError
from weave_cli.router.wire.intro import Features
from weave_cli.router.wire.messages import Tag

_COMPATIBILITY_TAGS = frozenset({Tag.OVERLAY_ESTABLISHED, Tag.OVERLAY_FRAGMENTATION, Tag.OVERLAY_MTU})


def count_common_overlays(ours: Features, theirs: Features) -> int | None:
    """Number of overlays that tag 7 may refer to; None in compatibility mode, if a side announced none."""
    if ours.overlays is None or theirs.overlays is None:
        return None
    return len(set(ours.overlays) & set(theirs.overlays))


def check_outgoing(tag: int, payload: bytes, common_overlays: int | None) -> None:
    """Raise LocalProtocolError for a message that a Go router would index without checking.

    In compatibility mode Go routers do check: there is one overlay and no index.
    """
    if common_overlays is None:
        return
    if tag == Tag.OVERLAY_CONTROL:
        if len(payload) < 2:
            raise LocalProtocolError(f"overlay control message of {len(payload)} bytes")
        if payload[0] >= common_overlays:
            raise LocalProtocolError(
                f"overlay control message for overlay {payload[0]} of {common_overlays} in common"
            )
    elif tag in _COMPATIBILITY_TAGS:
        raise LocalProtocolError(f"message with tag {tag} to a peer that has announced its overlays")
