"""Keeps overlay messages that would crash a Go router from being sent."""

from __future__ import annotations

from weave_cli.base.errors import LocalProtocolError
from weave_cli.router.wire.intro import Features
from weave_cli.router.wire.messages import Tag


def count_common_overlays(ours: Features, theirs: Features) -> int | None:
    """Count the overlays that OVERLAY_CONTROL may index; None in compatibility mode (a side lists none)."""
    if ours.overlays is None or theirs.overlays is None:
        return None
    return len(set(ours.overlays) & set(theirs.overlays))


def check_outgoing(tag: int, payload: bytes, common_overlays: int | None) -> None:
    """Raise LocalProtocolError for a message that a Go router would index without a bounds check.

    Compatibility mode is safe, as it has one overlay and no index. The other messages that crash a Go router
    (docs/protocol/mesh.md#what-crashes-a-go-router) are prevented where they are built: duplicate names in
    dns/registry/gossip.py, empty unicasts in mesh/channels.py, and taking a peer's ranges in ipam/ring.py.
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
    elif tag in (Tag.OVERLAY_ESTABLISHED, Tag.OVERLAY_FRAGMENTATION, Tag.OVERLAY_MTU):
        raise LocalProtocolError(f"message with tag {tag} to a peer that has announced its overlays")
