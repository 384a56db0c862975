from __future__ import annotations

from dataclasses import replace

import pytest

from weave_cli.base.errors import LocalProtocolError
from weave_cli.base.peer_names import PeerName
from weave_cli.router.wire.connection import Introduced, WireConnection
from weave_cli.router.wire.frames import frame_message
from weave_cli.router.wire.intro import Features
from weave_cli.router.wire.messages import OverlayControl, Tag, encode_overlay_control
from weave_cli.router.wire.overlay_guard import check_outgoing, count_common_overlays

US = Features(name=PeerName(1), nickname="us", uid=1, conn_id=1, overlays=("vxlan", "sleeve"))
THEM = Features(name=PeerName(2), nickname="them", uid=2, conn_id=2, overlays=("sleeve", "fastdp"))
OLD = replace(THEM, overlays=None)


@pytest.mark.parametrize(
    ("theirs", "count"),
    [
        (THEM, 1),
        (US, 2),
        (replace(THEM, overlays=("fastdp",)), 0),
        (replace(THEM, overlays=()), 0),
        (OLD, None),
    ],
)
def test_common_overlays_are_counted(theirs: Features, count: int | None) -> None:
    assert count_common_overlays(US, theirs) == count


@pytest.mark.parametrize(
    ("tag", "payload", "common", "message"),
    [
        (Tag.OVERLAY_CONTROL, b"", 1, "of 0 bytes"),
        (Tag.OVERLAY_CONTROL, b"\x00", 1, "of 1 bytes"),
        (Tag.OVERLAY_CONTROL, b"\x01\x00", 1, "overlay 1 of 1"),
        (Tag.OVERLAY_CONTROL, b"\x00\x00", 0, "overlay 0 of 0"),
        (Tag.OVERLAY_ESTABLISHED, b"", 1, "tag 1"),
        (Tag.OVERLAY_FRAGMENTATION, b"", 0, "tag 2"),
        (Tag.OVERLAY_MTU, b"\x05\xdc", 2, "tag 3"),
    ],
)
def test_messages_that_would_crash_a_go_router_are_blocked(
    tag: Tag, payload: bytes, common: int | None, message: str
) -> None:
    with pytest.raises(LocalProtocolError, match=message):
        check_outgoing(tag, payload, common)


@pytest.mark.parametrize(
    ("tag", "payload", "common"),
    [
        (Tag.OVERLAY_CONTROL, b"\x00\x00", 1),
        (Tag.OVERLAY_CONTROL, encode_overlay_control(OverlayControl(1, 2, b"body")), 2),
        (Tag.OVERLAY_ESTABLISHED, b"", None),
        (Tag.OVERLAY_MTU, b"\x05\xdc", None),
        (Tag.OVERLAY_CONTROL, b"\x00\x00", None),
        (Tag.HEARTBEAT, b"", 1),
        (Tag.GOSSIP, b"x", None),
    ],
)
def test_safe_messages_are_allowed(tag: Tag, payload: bytes, common: int | None) -> None:
    check_outgoing(tag, payload, common)


def test_connection_checks_outgoing_messages_against_the_peer_overlays() -> None:
    connection = WireConnection(initiator=True, features=US, now=0.0)
    connection.receive(b"weave\x01\x02\x00" + frame_message(THEM.encode()), 0.0)
    assert isinstance(connection.next_event(), Introduced)
    connection.data_to_send()
    with pytest.raises(LocalProtocolError):
        connection.send(Tag.OVERLAY_CONTROL, b"\x01\x00", 0.0)
    assert connection.data_to_send() == b""
    connection.send(Tag.OVERLAY_CONTROL, b"\x00\x00", 0.0)
    assert connection.data_to_send() == frame_message(b"\x07\x00\x00")
