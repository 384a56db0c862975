"""Gossip envelopes, byte for byte as Go routers write them."""

from __future__ import annotations

from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from tests.vectors.load import load
from weave_cli.base.errors import RemoteProtocolError
from weave_cli.base.peer_names import PeerName, parse_peer_name
from weave_cli.router.wire.gob_encode import encode_stream
from weave_cli.router.wire.gob_types import BYTES, STRING, UINT
from weave_cli.router.wire.messages import (
    Gossip,
    OverlayControl,
    Tag,
    Unicast,
    decode_gossip,
    decode_overlay_control,
    decode_unicast,
    encode_gossip,
    encode_overlay_control,
    encode_unicast,
)

VECTORS: list[dict[str, Any]] = load("gossip-envelopes")["vectors"]


@pytest.mark.parametrize(
    "vector",
    VECTORS,
    ids=lambda vector: f"{vector['name']}-{vector['decoded']['channel'][:12]}-{len(vector['message_hex'])}",
)
def test_envelopes_match_those_of_go_routers(vector: dict[str, Any]) -> None:
    raw, decoded = bytes.fromhex(vector["message_hex"]), vector["decoded"]
    assert raw[0] == decoded["tag"]
    source, data = parse_peer_name(decoded["source"]), bytes.fromhex(decoded["payload"])
    if raw[0] == Tag.UNICAST:
        unicast = Unicast(decoded["channel"], source, parse_peer_name(decoded["dest"]), data)
        assert decode_unicast(raw[1:]) == unicast
        assert encode_unicast(unicast) == raw[1:]
    else:
        gossip = Gossip(decoded["channel"], source, data)
        assert decode_gossip(raw[1:]) == gossip
        assert encode_gossip(gossip) == raw[1:]


@given(
    channel=st.text(max_size=20),
    names=st.tuples(*[st.integers(0, (1 << 48) - 1).map(PeerName)] * 2),
    data=st.binary(max_size=60),
)
def test_every_message_round_trips(channel: str, names: tuple[PeerName, PeerName], data: bytes) -> None:
    gossip, unicast = Gossip(channel, names[0], data), Unicast(channel, *names, data)
    assert decode_gossip(encode_gossip(gossip)) == gossip
    assert decode_unicast(encode_unicast(unicast)) == unicast
    control = OverlayControl(names[0] & 255, names[1] & 255, data)
    assert decode_overlay_control(encode_overlay_control(control)) == control


@pytest.mark.parametrize("payload", [b"", b"\0"])
def test_overlay_control_too_short_to_name_its_overlay_is_refused(payload: bytes) -> None:
    with pytest.raises(RemoteProtocolError, match=f"overlay control message of {len(payload)} bytes"):
        decode_overlay_control(payload)


def test_peer_name_of_more_than_six_bytes_is_refused() -> None:
    long = encode_stream((STRING, "topology"), (UINT, 1 << 48), (BYTES, b""))
    with pytest.raises(RemoteProtocolError, match="0x1000000000000"):
        decode_gossip(long)


def test_wrong_message_kind_and_trailing_data_are_rejected() -> None:
    gossip = encode_gossip(Gossip("topology", PeerName(1), b"x"))
    unicast = encode_unicast(Unicast("topology", PeerName(1), PeerName(2), b"x"))
    for decode, data in ((decode_unicast, gossip), (decode_gossip, unicast), (decode_gossip, gossip * 2)):
        with pytest.raises(RemoteProtocolError):
            decode(data)
