"""Drives one mesh node with hand-built connections and messages."""

from __future__ import annotations

from typing import Any

from tests.fakes.mesh_nodes import features_of, make_node
from weave_cli.base.peer_names import PeerName
from weave_cli.router.mesh.events import MeshEvent
from weave_cli.router.mesh.node import MeshNode
from weave_cli.router.mesh.peers import Peer, TopologyLink
from weave_cli.router.mesh.topology_codec import decode_peers, encode_peers
from weave_cli.router.wire.messages import Gossip, Tag, decode_gossip, encode_gossip

US = PeerName(10)
UID = 1000


def new_node(**options: Any) -> MeshNode:
    return make_node(US, **{"uid": UID, "short_id": 5, **options})


def events(node: MeshNode) -> list[MeshEvent]:
    return list(iter(node.next_event, None))


def add(
    node: MeshNode,
    conn_id: int,
    remote: int,
    *,
    now: float = 0.0,
    uid: int | None = None,
    connection_uid: int = 50,
    outbound: bool = False,
    address: str | None = None,
    short_id: int | None = None,
    established: bool = False,
    is_old_silent: bool = False,
) -> None:
    """Add a connection to peer `remote`, whose UID defaults to its name."""
    node.add_connection(
        conn_id,
        features_of(PeerName(remote), uid or remote, nickname=f"n{remote}", short_id=short_id),
        address=address or f"10.0.0.{remote % 256}:40000",
        outbound=outbound,
        connection_uid=connection_uid,
        now=now,
        is_old_silent=is_old_silent,
    )
    if established:
        node.connection_established(conn_id, now)


def make_peer(name: int, *remotes: int, version: int = 1, established: bool = True) -> Peer:
    links = tuple(
        TopologyLink(
            remote=PeerName(r), address=f"10.0.0.{r % 256}:6783", outbound=True, established=established
        )
        for r in remotes
    )
    return Peer(name=PeerName(name), nickname=f"n{name}", uid=name, version=version, links=links)


def topology_message(source: int, *peers: Peer) -> bytes:
    return encode_gossip(Gossip(channel="topology", source=PeerName(source), data=encode_peers(peers)))


def gossip_message(source: int, data: bytes, channel: str = "words") -> bytes:
    return encode_gossip(Gossip(channel=channel, source=PeerName(source), data=data))


def sent_topology(node: MeshNode, conn_id: int, now: float = 0.0) -> dict[int, Peer]:
    """The peers that the pending topology messages describe."""
    peers: dict[int, Peer] = {}
    for tag, payload in node.send_pending(conn_id, now):
        message = decode_gossip(payload)
        if tag == Tag.GOSSIP and message.channel == "topology":
            assert message.source == US
            peers.update({peer.name: peer for peer in decode_peers(message.data)})
    return peers


def our_version(node: MeshNode) -> int:
    return node.local_peer.version
