from __future__ import annotations

from dataclasses import replace
from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from tests.fakes.mesh_nodes import make_node
from tests.vectors.load import load
from weave_cli.base.errors import RemoteProtocolError
from weave_cli.base.peer_names import PeerName, format_peer_name, pack_peer_name, unpack_peer_name
from weave_cli.router.mesh.peers import Peer, PeerTable, TopologyLink
from weave_cli.router.mesh.topology import TopologyData, topology_features
from weave_cli.router.mesh.topology_codec import decode_peers, encode_peers, write_entries
from weave_cli.router.wire.gob_decode import decode_stream
from weave_cli.router.wire.gob_encode import encode_stream
from weave_cli.router.wire.gob_types import BOOL, BYTES, STRING, UINT, SliceOf, StructOf

VECTORS = load("topology")["vectors"]

NAMES = st.integers(0, 2**48 - 1).map(PeerName)
LINKS = st.builds(
    TopologyLink,
    remote=NAMES,
    address=st.text(max_size=30),
    outbound=st.booleans(),
    established=st.booleans(),
)
PEERS = st.builds(
    Peer,
    name=NAMES,
    nickname=st.text(max_size=10),
    uid=st.integers(0, 2**64 - 1),
    version=st.integers(0, 2**64 - 1),
    short_id=st.none() | st.integers(0, 4095),
    links=st.lists(LINKS, max_size=4).map(tuple),
)


def peer_of(fields: dict[str, Any]) -> Peer:
    assert format_peer_name(int(fields["NameByte"], 16)) == fields["Name"]
    return Peer(
        name=unpack_peer_name(bytes.fromhex(fields["NameByte"])),
        nickname=fields["NickName"],
        uid=fields["UID"],
        version=fields["Version"],
        short_id=fields["ShortID"] if fields["HasShortID"] else None,
        links=tuple(
            TopologyLink(
                remote=unpack_peer_name(bytes.fromhex(link["NameByte"])),
                address=link["RemoteTCPAddr"],
                outbound=link["Outbound"],
                established=link["Established"],
            )
            for link in fields["connections"]
        ),
    )


@pytest.mark.parametrize("vector", VECTORS, ids=[vector["name"] for vector in VECTORS])
def test_updates_of_go_routers_are_decoded(vector: dict[str, Any]) -> None:
    expected = [peer_of(fields) for fields in vector["decoded"]]
    assert decode_peers(bytes.fromhex(vector["hex"])) == expected
    assert decode_peers(encode_peers(expected)) == expected


@settings(max_examples=60)
@given(st.lists(PEERS, min_size=1, max_size=3), st.data())
def test_truncated_updates_are_refused(peers: list[Peer], data: st.DataObject) -> None:
    raw = encode_peers(peers)
    # A cut between two peers leaves a valid update with fewer peers.
    boundaries = {len(encode_peers(peers[:count])) for count in range(len(peers))}
    cut = data.draw(st.integers(1, len(raw) - 1).filter(lambda at: at not in boundaries))
    with pytest.raises(RemoteProtocolError):
        decode_peers(raw[:cut])


def custom_update(
    *, name: bytes = b"\0\0\0\0\0\1", remote: bytes = b"\0\0\0\0\0\2", short_id: int = 1
) -> bytes:
    summary = StructOf("S", (("NameByte", BYTES), ("ShortID", UINT), ("HasShortID", BOOL)))
    links = SliceOf(StructOf("C", (("NameByte", BYTES), ("RemoteTCPAddr", STRING))))
    return encode_stream(
        (summary, {"NameByte": name, "ShortID": short_id, "HasShortID": True}),
        (links, [{"NameByte": remote, "RemoteTCPAddr": "x"}]),
    )


def test_types_with_fewer_fields_and_other_names_are_decoded() -> None:
    link = TopologyLink(remote=PeerName(2), address="x", outbound=False, established=False)
    assert decode_peers(custom_update()) == [Peer(name=PeerName(1), short_id=1, links=(link,))]


def test_value_before_its_definition_is_refused() -> None:
    peer = Peer(name=PeerName(1), nickname="one")
    data = encode_peers([peer])
    alone = encode_peers([peer, peer]).removeprefix(data)
    summary = alone[: alone[0] + 1]
    assert data.count(summary) == 1
    with pytest.raises(RemoteProtocolError):
        decode_peers(summary + data.replace(summary, b""))


def test_very_long_lists_of_connections_are_decoded() -> None:
    links = tuple(
        TopologyLink(remote=PeerName(n), address=f"10.0.0.1:{n}", outbound=True, established=False)
        for n in range(1, 2000)
    )
    peers = [Peer(name=PeerName(1), links=links), Peer(name=PeerName(2), version=1)]
    assert decode_peers(encode_peers(peers)) == peers


def test_values_invalid_for_go_routers_are_refused() -> None:
    for data in (custom_update(name=b"\1"), custom_update(remote=b"1234567"), custom_update(short_id=65536)):
        with pytest.raises(RemoteProtocolError):
            decode_peers(data)


def test_updates_describe_peers_as_of_sending() -> None:
    table = PeerTable(Peer(name=PeerName(1)))
    table.apply([Peer(name=PeerName(2), version=1), Peer(name=PeerName(3), version=1)])
    data = TopologyData(table, frozenset({PeerName(2)})).merge(TopologyData(table, frozenset({PeerName(3)})))
    table.apply([Peer(name=PeerName(2), version=5)])
    table.put(
        Peer(
            name=PeerName(1),
            links=(TopologyLink(remote=PeerName(2), address="", outbound=True, established=True),),
        )
    )
    assert [peer.name for peer in table.collect()] == [3]
    assert decode_peers(data.encode(0.0)) == [Peer(name=PeerName(2), version=5)]


def encode_generically(peers: list[Peer]) -> bytes:
    """Encode the update with the generic gob encoder."""
    summary = StructOf(
        "peerSummary",
        (
            ("NameByte", BYTES),
            ("NickName", STRING),
            ("UID", UINT),
            ("Version", UINT),
            ("ShortID", UINT),
            ("HasShortID", BOOL),
        ),
    )
    link = StructOf(
        "connectionSummary",
        (("NameByte", BYTES), ("RemoteTCPAddr", STRING), ("Outbound", BOOL), ("Established", BOOL)),
    )
    pairs: list[tuple[Any, Any]] = []
    for peer in peers:
        fields = {
            "NameByte": pack_peer_name(peer.name),
            "NickName": peer.nickname,
            "UID": peer.uid,
            "Version": peer.version,
            "ShortID": peer.short_id or 0,
            "HasShortID": peer.short_id is not None,
        }
        links = [
            {
                "NameByte": pack_peer_name(entry.remote),
                "RemoteTCPAddr": entry.address,
                "Outbound": entry.outbound,
                "Established": entry.established,
            }
            for entry in peer.links
        ]
        pairs += [(summary, fields), (SliceOf(link), links)]
    return encode_stream(*pairs)


@settings(max_examples=100)
@given(st.lists(PEERS, max_size=3))
def test_fast_link_encoding_matches_the_gob_encoder(peers: list[Peer]) -> None:
    assert encode_peers(peers) == encode_generically(peers)
    assert decode_peers(encode_generically(peers)) == peers


@settings(max_examples=300)
@given(st.lists(LINKS, min_size=1, max_size=4), st.data())
def test_fast_link_decoding_matches_the_gob_decoder(links: list[TopologyLink], data: st.DataObject) -> None:
    """However the entries are corrupted, the fast path accepts exactly what the generic decoder does."""
    peer = Peer(name=PeerName(1), links=tuple(links))
    raw = bytearray(encode_peers([peer]))
    body = write_entries(links)
    start = bytes(raw).rindex(body)
    for _ in range(data.draw(st.integers(0, 3))):
        raw[start + data.draw(st.integers(0, len(body) - 1))] = data.draw(
            st.sampled_from([0, 1, 2, 3, 6, 0x30, 0x7F, 0x80, 0xFF]) | st.integers(0, 255)
        )
    try:
        expected: Any = decode_links_generically(bytes(raw))
    except RemoteProtocolError:
        expected = None
    try:
        assert decode_peers(bytes(raw)) == [replace(peer, links=expected)]
    except RemoteProtocolError:
        assert expected is None


def decode_links_generically(data: bytes) -> tuple[TopologyLink, ...]:
    """Decode the links of an update's only peer with the generic gob decoder."""
    summary = StructOf("S", (("NameByte", BYTES),))
    links = SliceOf(
        StructOf(
            "C", (("NameByte", BYTES), ("RemoteTCPAddr", STRING), ("Outbound", BOOL), ("Established", BOOL))
        )
    )
    _, raw = decode_stream(data, summary, links)
    return tuple(
        TopologyLink(
            remote=unpack_peer_name(entry["NameByte"]),
            address=entry["RemoteTCPAddr"],
            outbound=entry["Outbound"],
            established=entry["Established"],
        )
        for entry in raw
        if len(entry["NameByte"]) == 6 or reject_name()
    )


def reject_name() -> bool:
    raise RemoteProtocolError("peer name that is not six bytes")


def test_feature_name_and_value_are_those_of_the_protocol() -> None:
    # docs/protocol/mesh.md#features: released routers look for exactly these.
    assert topology_features() == {"TopologyNews": "all"}
    assert make_node(PeerName(1)).features() == {"TopologyNews": "all", "Merging": "true", "Digests": "true"}
