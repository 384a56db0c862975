from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from tests.unit.router.datapath.forwarder.builders import MAC_ADDRESSES, MESSAGES
from weave_cli.base.peer_names import PeerName
from weave_cli.router.datapath.forwarder.message_codec import decode_message, encode_message
from weave_cli.router.datapath.forwarder.messages import (
    MAX_MESSAGE_LEN,
    ForgetNeighbour,
    MacForgotten,
    Message,
    SendSpecial,
    SetNeighbour,
    SetRoutes,
)


@given(MESSAGES)
def test_every_message_round_trips(message: Message) -> None:
    assert decode_message(encode_message(message)) == message


def test_neighbour_without_an_address_round_trips() -> None:
    message = SetNeighbour(
        conn_id=1,
        name=PeerName(1),
        address=None,
        session_key=None,
        is_initiator=False,
        mtu=65535,
        max_payload=65507,
        fragments_pass=False,
    )
    assert decode_message(encode_message(message)) == message


@given(st.binary(max_size=100))
def test_invalid_bytes_raise_only_value_error(packet: bytes) -> None:
    try:
        decode_message(packet)
    except ValueError:
        pass


@pytest.mark.parametrize("packet", [b"", b"\0", b"\xff", encode_message(ForgetNeighbour(conn_id=1))[:-1]])
def test_invalid_message_has_a_clear_error(packet: bytes) -> None:
    with pytest.raises(ValueError, match="invalid forwarder message"):
        decode_message(packet)


def test_large_probe_frame_makes_a_small_message() -> None:
    message = SendSpecial(conn_id=1, frame=bytes(60001), dont_fragment=False)
    assert len(encode_message(message)) < 32


def test_routes_of_a_very_large_mesh_fit() -> None:
    unicast = {PeerName(number): PeerName(number) for number in range(10_000)}
    assert len(encode_message(SetRoutes(unicast=unicast, broadcast=tuple(unicast)))) < MAX_MESSAGE_LEN


@given(MAC_ADDRESSES)
def test_a_mac_keeps_its_zeros(mac: bytes) -> None:
    assert decode_message(encode_message(MacForgotten(mac=mac))) == MacForgotten(mac=mac)
