"""Builds IPv4 frames and forwarder messages for tests."""

from __future__ import annotations

import struct
from typing import get_args

from hypothesis import strategies as st

from weave_cli.base.peer_names import PeerName
from weave_cli.net.packets import internet_checksum
from weave_cli.router.datapath.forwarder.messages import Message, ToProcess, ToRouter
from weave_cli.router.datapath.overlay.interface import VxlanMode

MACS = bytes.fromhex("020000000002020000000001")
DF = 0x4000
MORE = 0x2000


def sum_of_words(data: bytes) -> int:
    """The one's complement sum of RFC 1071, word by word; 0xffff if the data contains a correct checksum."""
    total = 0
    for (word,) in struct.iter_unpack(">H", data + bytes(len(data) % 2)):
        total += word
        total = (total & 0xFFFF) + (total >> 16)
    return total


def ip_frame(
    payload: bytes,
    *,
    flags: int = 0,
    options: bytes = b"",
    protocol: int = 17,
    source: str = "10.32.0.1",
    destination: str = "10.32.0.2",
    trailer: bytes = b"",
    macs: bytes = MACS,
) -> bytes:
    """An Ethernet frame with an IPv4 packet, TOS 0xb8, identification 0x1234."""
    header = 20 + len(options)
    packed = struct.pack(
        ">BBHHHBBH4s4s",
        0x40 | header // 4,
        0xB8,
        header + len(payload),
        0x1234,
        flags,
        61,
        protocol,
        0,
        bytes(map(int, source.split("."))),
        bytes(map(int, destination.split("."))),
    )
    packed += options
    packed = packed[:10] + internet_checksum(packed).to_bytes(2, "big") + packed[12:]
    return macs + b"\x08\x00" + packed + payload + trailer


MAC_ADDRESSES = st.binary(min_size=6, max_size=6)
PEERS = st.integers(0, 2**48 - 1).map(PeerName)
CONN_IDS = st.integers(0, 2**64 - 1)
#: Address 0.0.0.0 and port 0 are not valid.
ADDRESSES = st.tuples(
    st.ip_addresses(v=4).map(str).filter(lambda text: text != "0.0.0.0"), st.integers(1, 65535)
)
_FIELDS: dict[str, st.SearchStrategy[object]] = {
    "conn_id": CONN_IDS,
    "name": PEERS,
    "source": PEERS,
    "peer": PEERS,
    "address": ADDRESSES,
    "session_key": st.none() | st.binary(min_size=32, max_size=32),
    "is_initiator": st.booleans(),
    "mtu": st.integers(0, 65535),
    "max_payload": st.integers(0, 65507),
    "path_mtu": st.integers(0, 65535),
    "fragments_pass": st.booleans(),
    "completes_checksums": st.booleans(),
    "vxlan_mode": st.sampled_from(VxlanMode),
    "vxlan_address": st.none() | ADDRESSES,
    "vxlan_source": st.none() | ADDRESSES,
    "dont_fragment": st.booleans(),
    "unicast": st.dictionaries(PEERS, PEERS),
    "broadcast": st.lists(PEERS).map(tuple),
    "next_hops": st.lists(PEERS).map(tuple),
    "frame": st.binary() | st.integers(0, 65535).map(bytes),
    "reason": st.text(),
    "local_ip": st.just("") | st.ip_addresses().map(str),
    "mac": MAC_ADDRESSES,
    "vni": st.integers(0, 2**24 - 1),
    "members": st.frozensets(PEERS),
}
MESSAGES: st.SearchStrategy[Message] = st.one_of(
    *(
        st.builds(kind, **{field: _FIELDS[field] for field in kind.__dataclass_fields__})
        for kind in (*get_args(ToProcess), *get_args(ToRouter))
    )
)
