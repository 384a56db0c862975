"""Sleeve packets: bytes recorded from Go routers, round trips, replays and invalid input."""

from __future__ import annotations

from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from tests.fakes.sleeve_frames import PeerFrame, decode_frames, encode_frames
from tests.vectors.load import load
from weave_cli.base.errors import RemoteProtocolError
from weave_cli.base.peer_names import PeerName
from weave_cli.router.datapath.forwarder.encryption import PacketOpener, PacketSealer, ReplayWindow
from weave_cli.router.datapath.forwarder.sleeve_packets import (
    PLAIN_PACKET_OVERHEAD,
    SEALED_PACKET_OVERHEAD,
    encode_heartbeat,
    is_special,
    zero_frame,
)

PACKETS: list[dict[str, Any]] = load("sleeve-packets")["vectors"]
PLAIN = [vector for vector in PACKETS if not vector["encrypted"]]
SEALED = [vector for vector in PACKETS if vector["encrypted"]]
KEY = bytes(range(32))
SENDER = bytes.fromhex("7a0000000001")


def frames_of(vector: dict[str, Any]) -> list[PeerFrame]:
    return [
        PeerFrame(
            PeerName(int(frame["src_peer"], 16)),
            PeerName(int(frame["dst_peer"], 16)),
            bytes.fromhex(frame["frame"]),
        )
        for frame in vector["frames"]
    ]


@pytest.mark.parametrize("vector", PLAIN, ids=lambda vector: vector["name"])
def test_plain_packets_match_go(vector: dict[str, Any]) -> None:
    payload = bytes.fromhex(vector["udp_payload"])
    assert bytes.fromhex(vector["sender"]) + encode_frames(frames_of(vector)) == payload
    assert decode_frames(payload[PLAIN_PACKET_OVERHEAD:]) == frames_of(vector)
    assert vector["packet_overhead"] == PLAIN_PACKET_OVERHEAD


@pytest.mark.parametrize("is_initiator", [True, False], ids=["initiator", "acceptor"])
@pytest.mark.parametrize("dont_fragment", [True, False], ids=["DF", "fragmentable"])
def test_encrypted_packets_match_go(is_initiator: bool, dont_fragment: bool) -> None:
    stream = [
        vector
        for vector in SEALED
        if (vector["sender_is_tcp_initiator"], vector["df"]) == (is_initiator, dont_fragment)
    ]
    assert [vector["seq"] for vector in stream] == list(range(6))
    key = bytes.fromhex(stream[0]["session_key"])
    sealer = PacketSealer(key, is_initiator=is_initiator, sender=bytes.fromhex(stream[0]["sender"]))
    opener = PacketOpener(key, is_initiator=not is_initiator)
    for vector in stream:
        payload = bytes.fromhex(vector["udp_payload"])
        assert sealer.seal(encode_frames(frames_of(vector)), dont_fragment=dont_fragment) == payload
        opened = opener.open(payload)
        assert opened is not None and decode_frames(opened) == frames_of(vector)
        assert vector["packet_overhead"] == SEALED_PACKET_OVERHEAD


def test_replays_are_dropped_as_go_drops_them() -> None:
    numbers = load("sleeve-replay")["vectors"]
    highest = max(vector["seq"] for vector in numbers)
    sealer = PacketSealer(KEY, is_initiator=True, sender=SENDER)
    packets = [sealer.seal(b"", dont_fragment=False) for _ in range(highest + 1)]
    opener = PacketOpener(KEY, is_initiator=False)
    for vector in numbers:
        packet = packets[vector["seq"]]
        if vector.get("corrupted"):
            with pytest.raises(RemoteProtocolError):
                opener.open(packet[:-1] + bytes([packet[-1] ^ 1]))
        else:
            assert (opener.open(packet) is not None) == bool(vector["frames_delivered"])


def test_a_forged_number_does_not_move_the_window() -> None:
    sealer = PacketSealer(KEY, is_initiator=True, sender=SENDER)
    opener = PacketOpener(KEY, is_initiator=False)
    with pytest.raises(RemoteProtocolError):
        opener.open(SENDER + b"\x7f" + bytes([255]) * 7 + bytes(40))
    assert opener.open(sealer.seal(b"", dont_fragment=False)) == b""


def test_streams_and_directions_have_separate_sequence_numbers() -> None:
    ours = PacketSealer(KEY, is_initiator=True, sender=SENDER)
    theirs = PacketSealer(KEY, is_initiator=False, sender=SENDER)
    opener = PacketOpener(KEY, is_initiator=False)
    assert opener.open(ours.seal(b"", dont_fragment=False)) == b""
    assert opener.open(ours.seal(b"", dont_fragment=True)) == b""
    with pytest.raises(RemoteProtocolError, match="cannot decrypt"):
        opener.open(theirs.seal(b"", dont_fragment=True))


class SetOfNumbers:
    """A reference model of ReplayWindow that keeps all numbers in a set."""

    def __init__(self) -> None:
        self._seen: set[int] = set()
        self._forgotten_below = 0

    def admit(self, number: int) -> bool:
        if number in self._seen or number >> 20 < self._forgotten_below:
            return False
        self._seen.add(number)
        self._forgotten_below = max(self._forgotten_below, (number >> 20) - 1)
        return True


_EDGES = st.integers(0, 5).flatmap(lambda window: st.integers(-3, 3).map(lambda step: (window << 20) + step))


@given(st.lists(st.one_of(_EDGES.filter(lambda number: number >= 0), st.integers(0, 2**63 - 1)), max_size=60))
def test_replay_window_matches_the_reference_model(numbers: list[int]) -> None:
    window, naive = ReplayWindow(), SetOfNumbers()
    assert [window.admit(number) for number in numbers] == [naive.admit(number) for number in numbers]


def test_special_frames_are_recognised_by_their_header() -> None:
    assert is_special(encode_heartbeat(7)) and is_special(zero_frame(14))
    assert not is_special(zero_frame(13))
    assert not is_special(bytes(12) + b"\x08\x00" + bytes(40))
    assert encode_heartbeat(0x1122334455667788)[14:].hex() == "1122334455667788"


def test_packets_of_any_length_are_sealed_and_opened() -> None:
    sealer = PacketSealer(KEY, is_initiator=True, sender=SENDER)
    opener = PacketOpener(KEY, is_initiator=False)
    for length in (0, 2000, 65_000, 3, 70_000, 1):
        frames = bytes([length & 0xFF]) * length
        packet = sealer.seal(frames, dont_fragment=True)
        assert packet[: len(SENDER)] == SENDER and opener.open(packet) == frames


def test_key_of_the_wrong_length_is_rejected() -> None:
    for make in (
        lambda: PacketSealer(KEY[:-1], is_initiator=True, sender=SENDER),
        lambda: PacketOpener(KEY + b"0", is_initiator=True),
    ):
        with pytest.raises(ValueError):
            make()
