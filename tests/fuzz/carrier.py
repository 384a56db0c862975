"""Network packets and bridge frames, sent to the sleeve forwarder."""

from __future__ import annotations

from tests.fakes.sleeve_forwarder import ADDRESS_A, KEY, A, B, C, Host
from tests.fakes.sleeve_frames import PeerFrame, encode_frames
from tests.fuzz import sleeve
from weave_cli.base.peer_names import pack_peer_name
from weave_cli.router.datapath.forwarder.sleeve_packets import ETHERNET_HEADER_LEN

_MAX_PAYLOAD = 65507


def seeds() -> list[bytes]:
    ping = b"\xff" * 6 + bytes.fromhex("020000000001") + bytes.fromhex("0800") + bytes(60)
    lists = [encode_frames([PeerFrame(source, A, ping)]) for source in (A, B, C)]
    return [
        *(bytes((0, size)) + pack_peer_name(A) + item for item in lists for size in (0, 60)),
        *(bytes((1, 0)) + pack_peer_name(A) + bytes(8) + item for item in lists),
        bytes((2, 0)) + ping,
        *(bytes((0,)) + item for item in sleeve.seeds()),
    ]


def check(data: bytes) -> None:
    if len(data) < 2:
        return
    choice, size, raw = data[0] % 3, data[1], data[2:]
    host = Host(KEY if choice == 1 else None)
    if choice == 2:
        host.capture(*(raw[at : at + (size or 64)] for at in range(0, len(raw), size or 64)))
    else:
        host.receive(raw, size=size, address=ADDRESS_A)
    host.forwarder.on_wake(host.now + 1)
    host.forwarder.flush(host.now + 1)
    assert all(len(frame) >= ETHERNET_HEADER_LEN for frame in host.bridge.written)
    if choice != 1:
        for _, _, frames in host.sent():
            assert sum(len(item.frame) + 14 for item in frames) <= _MAX_PAYLOAD
            assert all(item.source != A or item.destination != A for item in frames)
