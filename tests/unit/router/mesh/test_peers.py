from __future__ import annotations

import random
from typing import Any

import pytest

from tests.vectors.load import load
from weave_cli.base.errors import RemoteProtocolError
from weave_cli.base.peer_names import PeerName, format_peer_name, parse_peer_name
from weave_cli.router.mesh.local_peer import LocalPeer
from weave_cli.router.mesh.peers import MAX_PEERS, MAX_VERSION, Peer, PeerTable, TopologyLink
from weave_cli.router.mesh.topology_codec import decode_peers

VECTORS = load("topology-apply")["vectors"]


def rows_of(table: PeerTable) -> list[dict[str, Any]]:
    return [
        {
            "Name": format_peer_name(peer.name),
            "NickName": peer.nickname,
            "UID": peer.uid,
            "Version": peer.version,
            "ShortID": peer.short_id,
            "Connections": [format_peer_name(link.remote) for link in peer.links],
        }
        for peer in sorted(table, key=lambda peer: peer.name)
    ]


def expected_table(table: list[dict[str, Any]]) -> list[dict[str, Any]]:
    """A vector's table in the form of `rows_of`; ShortID is meaningless without HasShortID."""
    rows = [{**row, "ShortID": row["ShortID"] if row["HasShortID"] else None} for row in table]
    for row in rows:
        del row["HasShortID"]
    return rows


class Replay:
    """Replays the steps of a vector."""

    def __init__(self, fields: dict[str, Any]) -> None:
        us = Peer(
            name=parse_peer_name(fields["Name"]),
            nickname=fields["NickName"],
            uid=fields["UID"],
            short_id=fields["ShortID"],
        )
        self.table = PeerTable(us)
        self.local_peer = LocalPeer(us, self.table, connection_limit=0, rng=random.Random(1))

    def step(self, step: dict[str, Any]) -> None:
        if added := step.get("local_connection_added"):
            us = self.local_peer.peer
            link = TopologyLink(
                remote=parse_peer_name(added["to"]),
                address="10.0.0.2:6783",
                outbound=added["outbound"],
                established=added["established"],
            )
            self.table.put(
                Peer(name=us.name, nickname="self", uid=us.uid, version=1, short_id=1, links=(link,))
            )
        if "update" in step:
            self.update(bytes.fromhex(step["update"]["hex"]), step["result"])
        if "removed_by_gc" in step:
            lost = sorted(format_peer_name(peer.name) for peer in self.table.collect())
            assert lost == step["removed_by_gc"]

    def update(self, data: bytes, result: dict[str, Any]) -> None:
        if result["Err"]:
            with pytest.raises(RemoteProtocolError):
                decode_peers(data)
            return
        applied = self.table.apply(decode_peers(data))
        if applied.stale_self is not None:
            self.local_peer.exceed_version(applied.stale_self)
        self.local_peer.resolve_short_id_conflict(applied.improved)
        assert sorted(map(format_peer_name, applied.received)) == result["Received"]
        assert sorted(map(format_peer_name, applied.improved)) == result["Improved"]


@pytest.mark.parametrize("vector", VECTORS, ids=[vector["name"] for vector in VECTORS])
def test_updates_have_the_same_effect_as_in_go_routers(vector: dict[str, Any]) -> None:
    replay = Replay(vector["self"])
    for step in vector["steps"]:
        replay.step(step)
        actual, expected = rows_of(replay.table), expected_table(step["table"])
        if "LOWER" in vector["name"]:
            # Both implementations choose the new short ID at random.
            assert actual[1].pop("ShortID") not in (1, None)
            expected[1].pop("ShortID")
        assert actual == expected


def test_highest_possible_version_is_ignored() -> None:
    table = PeerTable(Peer(name=PeerName(1), uid=10))
    applied = table.apply([Peer(name=PeerName(1), uid=9, version=MAX_VERSION)])
    assert applied.stale_self is None


def test_highest_of_several_earlier_versions_is_exceeded() -> None:
    table = PeerTable(Peer(name=PeerName(1), uid=10, version=3))
    old = [Peer(name=PeerName(1), uid=9, version=version) for version in (3, 8, 5)]
    assert table.apply(old).stale_self == 8


def test_short_id_changes_only_if_another_one_is_unused() -> None:
    us = Peer(name=PeerName(10_000), short_id=7)
    table = PeerTable(us)
    local_peer = LocalPeer(us, table, connection_limit=0, rng=random.Random(1))
    table.apply([Peer(name=PeerName(n + 1), short_id=n, version=1) for n in range(4096)])
    assert not local_peer.resolve_short_id_conflict(table.names)
    assert local_peer.peer == us
    table.put(Peer(name=PeerName(100), version=2, short_id=None))
    assert local_peer.resolve_short_id_conflict(table.names)
    assert (local_peer.peer.short_id, local_peer.peer.version) == (99, 1)
    assert not local_peer.resolve_short_id_conflict(table.names)


def test_peer_without_short_id_never_gets_one() -> None:
    us = Peer(name=PeerName(9))
    table = PeerTable(us)
    table.apply([Peer(name=PeerName(1), short_id=0, version=1)])
    assert not LocalPeer(us, table, connection_limit=0, rng=random.Random(1)).resolve_short_id_conflict(
        table.names
    )


def test_oversized_update_is_refused() -> None:
    table = PeerTable(Peer(name=PeerName(1), uid=1))

    def peer_with_links(first: int, count: int) -> Peer:
        links = tuple(
            TopologyLink(remote=PeerName(name), address="", outbound=True, established=True)
            for name in range(first, first + count)
        )
        return Peer(name=PeerName(2), uid=2, version=first, links=links)

    table.apply([peer_with_links(10, MAX_PEERS - 100)])
    before = table.names
    with pytest.raises(RemoteProtocolError, match="topology update with 200 new peers"):
        table.apply([peer_with_links(100_000, 200)])
    assert table.names == before and table[PeerName(2)].version == 10
    table.apply([peer_with_links(100_000, 50)])
    assert len(table) == len(before) + 50
