"""Replays a recorded session between two Go routers, with a node in the place of each."""

from __future__ import annotations

from typing import Any

import pytest

from tests.fakes.mesh_nodes import features_of, make_node
from tests.vectors.load import load
from weave_cli.base.peer_names import PeerName, parse_peer_name
from weave_cli.router.mesh.events import CloseConnection
from weave_cli.router.wire.messages import Tag

SESSION = load("live-session")["vectors"]["tcp"]
NAMES = {"initiator": parse_peer_name("7a::2"), "acceptor": parse_peer_name("7a::1")}


def last_description(session: dict[str, Any], name: PeerName) -> dict[str, Any]:
    """The last description of a peer in the recording."""
    description: dict[str, Any] = {}
    for message in session["messages"]:
        decoded = message.get("decoded") or {}
        if decoded.get("channel") == "topology":
            for payload in decoded["payload_values"]:
                if isinstance(payload, dict) and payload.get("NameByte") == f"{name:012x}":
                    description = payload
    return description


@pytest.mark.parametrize("session", SESSION, ids=[session["side"] for session in SESSION])
def test_recorded_session_of_a_go_router_is_understood(session: dict[str, Any]) -> None:
    remote = NAMES[session["side"]]
    ours = next(name for name in NAMES.values() if name != remote)
    node = make_node(ours, short_id=None)
    node.add_connection(
        1, features_of(remote, 0), address="10.198.0.9:40000", outbound=False, connection_uid=1, now=0.0
    )
    for message in session["messages"][1:]:
        data = bytes.fromhex(message["hex"])
        if data[0] in (Tag.GOSSIP, Tag.UNICAST, Tag.BROADCAST):
            node.receive(1, data[0], data[1:], message["t"])
    closed = []
    while (event := node.next_event()) is not None:
        closed += [event] if isinstance(event, CloseConnection) else []
    assert closed == []
    last = last_description(session, remote)
    peer = next(peer for peer in node.peers() if peer.name == remote)
    assert (peer.nickname, peer.uid, peer.version) == (last["NickName"], last["UID"], last["Version"])
    assert [(link.remote, link.established) for link in peer.links] == [(ours, True)]
    # The recording describes our name with another UID, so our version must exceed that one.
    assert node.local_peer.version > last_description(session, ours)["Version"]
