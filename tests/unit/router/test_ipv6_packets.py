"""IPv6 packets that the forwarder and the echo host generate."""

from __future__ import annotations

import struct
from ipaddress import ip_address

from hypothesis import given
from hypothesis import strategies as st

from weave_cli.net.packets import internet_checksum
from weave_cli.router.datapath.forwarder.fragmentation import fit_frame
from weave_cli.router.echo.echo_host6 import EchoHost6

US, THEM = ip_address("fd00::1").packed, ip_address("fd00::2").packed
OUR_MAC, THEIR_MAC = bytes.fromhex("020000000001"), bytes.fromhex("020000000002")


def make_frame(protocol: int, payload: bytes) -> bytes:
    header = struct.pack(">IHBB", 6 << 28, len(payload), protocol, 64) + THEM + US
    return OUR_MAC + THEIR_MAC + b"\x86\xdd" + header + payload


def read_reply(frame: bytes | None) -> bytes:
    """The payload of a reply with the right addresses, length and checksum."""
    assert frame is not None
    assert frame[:14] == THEIR_MAC + OUR_MAC + b"\x86\xdd" and frame[22:54] == US + THEM
    payload = frame[54:]
    assert int.from_bytes(frame[18:20], "big") == len(payload)
    assert internet_checksum(US + THEM + struct.pack(">II", len(payload), frame[20]) + payload) == 0
    return payload


def test_oversized_packet_gets_an_icmp_error_unless_it_is_one() -> None:
    frame = make_frame(17, bytes(1400))
    assert fit_frame(frame, mtu=1440, fragments_pass=False, is_flooded=False).frames == (frame,)
    fitted = fit_frame(frame, mtu=1400, fragments_pass=False, is_flooded=False)
    message = read_reply(fitted.icmp_reply)
    assert not fitted.frames and len(message) == 1240
    assert (message[0], message[4:8], message[8:]) == (2, (1400).to_bytes(4, "big"), frame[14:1246])
    error = make_frame(58, b"\x01" + bytes(1400))
    assert fit_frame(error, mtu=1400, fragments_pass=False, is_flooded=False).icmp_reply is None


def test_echo_host_responds_to_solicitations_and_pings() -> None:
    host = EchoHost6(OUR_MAC, int.from_bytes(US, "big"), 1450)
    advertisement = read_reply(host.receive(make_frame(58, b"\x87" + bytes(7) + US)))
    assert (advertisement[0], advertisement[8:]) == (136, US + b"\x02\x01" + OUR_MAC)
    assert host.receive(make_frame(58, b"\x87" + bytes(7) + THEM)) is None
    reply = read_reply(host.receive(make_frame(58, b"\x80\0\0\0" + b"abcdefg")))
    assert (reply[0], reply[4:]) == (129, b"abcdefg")


@given(st.sampled_from([6, 17, 44, 58]), st.binary(max_size=60), st.integers(0, 120))
def test_echo_host_survives_any_packet(protocol: int, payload: bytes, length: int) -> None:
    reply = EchoHost6(OUR_MAC, int.from_bytes(US, "big"), 1450).receive(
        make_frame(protocol, payload)[:length]
    )
    assert reply is None or read_reply(reply)
