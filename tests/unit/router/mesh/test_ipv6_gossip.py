"""Gossip about the use of IPv6 in the mesh."""

from __future__ import annotations

import json

from weave_cli.base.peer_names import PeerName
from weave_cli.router.mesh.ipv6_notice import Ipv6Notice
from weave_cli.router.mesh.name_conflicts import NameConflict, decode_conflicts, encode_conflicts


def test_ipv6_notice_is_forwarded_once() -> None:
    uses = []
    notice = Ipv6Notice(is_in_use=False, on_first_use=lambda: uses.append(1))
    assert notice.complete_state(0) is None and notice.on_gossip(b"", 0) is None
    payload = b"\x01"
    update = notice.on_gossip(payload, 0)
    assert update is not None and update.encode(0) == payload
    assert notice.on_broadcast(PeerName(2), payload, 0) is None
    assert uses == [1] and notice.is_in_use


def test_name_conflict_with_ipv6_is_readable_by_ipv4_only_peers() -> None:
    conflict = NameConflict(name=PeerName(2), nickname="b", original="2001:db8::2", copy="10.0.0.4", since=1)
    text = encode_conflicts({conflict: 5}, 5)
    assert json.loads(text)[0]["original"] == "0.0.0.0"
    assert list(decode_conflicts(text.encode(), 5)) == [conflict]
