"""Topology updates: compare the fast decoder with a reference decoder, apply the result, and re-encode it."""

from __future__ import annotations

from tests.fuzz.seeds import recorded
from weave_cli.base.errors import RemoteProtocolError
from weave_cli.base.peer_names import PeerName
from weave_cli.router.mesh.peers import Peer, PeerTable, TopologyLink
from weave_cli.router.mesh.topology_codec import (
    _LINKS,
    _SUMMARY,
    _links_from,
    _peer_from,
    decode_peers,
    encode_peers,
)
from weave_cli.router.wire.gob_decode import GobDecoder

_LINK = TopologyLink(
    remote=PeerName(0x7A0000000002), address="10.0.0.2:6783", outbound=True, established=True
)


def seeds() -> list[bytes]:
    return [*recorded("topology", "topology-apply"), encode_peers([])]


def check(data: bytes) -> None:
    expected = _decode_reference(data)
    try:
        peers = decode_peers(data)
    except RemoteProtocolError:
        assert expected is None
        return
    assert peers == expected
    assert decode_peers(encode_peers(peers)) == peers
    table = PeerTable(Peer(name=PeerName(0x7A0000000001), nickname="us", uid=1, links=(_LINK,)))
    table.apply(peers)
    assert not table.apply(peers).improved
    table.collect()
    encode_peers(table)


def _decode_reference(data: bytes) -> list[Peer] | None:
    """Decode value by value, as the specification describes. Returns None for an invalid update."""
    decoder = GobDecoder(data)
    peers = []
    try:
        while not decoder.at_end:
            summary = decoder.decode(_SUMMARY)
            peers.append(_peer_from(summary, _links_from(decoder.decode(_LINKS))))
    except RemoteProtocolError:
        return None
    return peers
