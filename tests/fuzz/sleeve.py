"""Input on the mesh's UDP port: plain and encrypted packets, their frames, and special frames."""

from __future__ import annotations

from typing import Final

from tests.fakes.sleeve_frames import PeerFrame, decode_frames, encode_frames
from tests.fuzz.seeds import recorded, with_choice
from weave_cli.base.errors import RemoteProtocolError
from weave_cli.base.peer_names import PeerName
from weave_cli.net.networks import AUTOMATIC
from weave_cli.net.packets import internet_checksum
from weave_cli.router.datapath.forwarder.encryption import PacketOpener, PacketSealer
from weave_cli.router.datapath.forwarder.fragmentation import (
    fragment_frame,
    fragmentation_needed,
    ip_header_length,
)
from weave_cli.router.datapath.forwarder.frame_switch import FrameSwitch
from weave_cli.router.datapath.forwarder.sleeve_packets import (
    ETHERNET_HEADER_LEN,
    encode_heartbeat,
    is_special,
    zero_frame,
)
from weave_cli.router.datapath.overlay.interface import Neighbour
from weave_cli.router.datapath.sleeve.connection import SleeveConnection

_US, _THEM, _BEHIND = PeerName(1), PeerName(2), PeerName(3)
_KEY: Final = bytes(range(32))
_CONNECTION_UID: Final = 3
_PING: Final = bytes.fromhex(
    "020000000001020000000002"  # Ethernet: to, from
    "0800450000540001400040010000"  # type, IPv4 header up to its checksum
    "0a2000010a200002"
    "0800000000010001"
) + bytes(56)


def seeds() -> list[bytes]:
    frames = [
        PeerFrame(_THEM, _US, _PING),
        PeerFrame(_BEHIND, _US, b"\xff" * 6 + _PING[6:]),
        PeerFrame(_THEM, _US, encode_heartbeat(_CONNECTION_UID)),
        PeerFrame(_THEM, _US, zero_frame(100)),
    ]
    lists = [encode_frames(frames[:count]) for count in range(5)] + [encode_frames([item]) for item in frames]
    sealed = PacketSealer(_KEY, is_initiator=True, sender=b"\0\0\0\0\0\2").seal(lists[1], dont_fragment=True)
    return with_choice([*lists, sealed, *recorded("sleeve-packets")], 3)


def check(data: bytes) -> None:
    choice, raw = (data[0] % 3, data[1:]) if data else (0, b"")
    try:
        match choice:
            case 0:
                _receive(decode_frames(raw))
            case 1:
                opened = PacketOpener(_KEY, is_initiator=False).open(raw)
                _receive(decode_frames(opened or b""))
            case 2:
                sealer = PacketSealer(_KEY, is_initiator=True, sender=b"\0\0\0\0\0\2")
                opener = PacketOpener(_KEY, is_initiator=False)
                packet = sealer.seal(raw, dont_fragment=len(raw) & 1 == 1)
                assert opener.open(packet) == raw
                assert opener.open(packet) is None
                _receive(decode_frames(raw))
    except RemoteProtocolError:
        pass


def _receive(frames: list[PeerFrame]) -> None:
    """Process frames as the forwarder and the router do."""
    assert decode_frames(encode_frames(frames)) == frames
    neighbour = Neighbour(
        conn_id=1, uid=_CONNECTION_UID, name=_THEM, nickname="them", address="10.0.0.2", udp_port=6783
    )
    connection = SleeveConnection(neighbour, is_initiator=False, is_sealed=False)
    connection.start(0.0)
    switch = FrameSwitch(_US, AUTOMATIC)
    switch.set_routes({_US: PeerName(0), _THEM: _THEM, _BEHIND: _THEM}, (_THEM,))
    for now, item in enumerate(frames, 1):
        if is_special(item.frame):
            connection.receive_special(item.frame, ("10.0.0.2", 6783), float(now))
        elif len(item.frame) >= ETHERNET_HEADER_LEN:
            switch.received(_THEM, item.source, item.destination, item.frame[:12], float(now))
            switch.captured(item.frame[:6], item.frame[6:12], float(now))
            _check_too_big(item.frame)
        connection.receive_control(now % 5, item.frame, float(now))
        connection.on_wake(float(now * 11))
    while connection.next_event():
        pass
    while switch.next_event():
        pass
    switch.macs.on_wake(10_000.0)


def _check_too_big(frame: bytes) -> None:
    """Check that fragments are valid packets that reassemble to the original, and the ICMP error is valid."""
    header = ip_header_length(frame)
    if header is None:
        return
    fragments = fragment_frame(frame, header, header + 64)
    headers = [ip_header_length(fragment) for fragment in fragments]
    total = int.from_bytes(frame[16:18], "big")
    assert headers == [header] * len(fragments)
    content = b"".join(fragment[ETHERNET_HEADER_LEN + header :] for fragment in fragments)
    assert content == frame[ETHERNET_HEADER_LEN + header : ETHERNET_HEADER_LEN + total]
    icmp_error = fragmentation_needed(frame, header, 576)
    if icmp_error is not None:
        assert ip_header_length(icmp_error) == 20
        assert internet_checksum(icmp_error[14:34]) == 0 and internet_checksum(icmp_error[34:]) == 0
