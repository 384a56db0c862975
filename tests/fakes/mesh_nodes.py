"""Peer names, features and mesh nodes with defaults for tests."""

from __future__ import annotations

import random
from collections.abc import Mapping
from typing import Any

from weave_cli.base.peer_names import PeerName
from weave_cli.router.mesh.node import MeshNode
from weave_cli.router.mesh.topology import topology_features
from weave_cli.router.wire.intro import Features

PORT = 6783


def peer_name(number: int) -> PeerName:
    return PeerName(0x7A0000000000 + number)


def features_of(
    name: PeerName,
    uid: int,
    *,
    nickname: str = "",
    short_id: int | None = None,
    extra: Mapping[str, str] | None = None,
) -> Features:
    """Features as a remote peer would send them."""
    return Features(
        name=name,
        nickname=nickname,
        uid=uid,
        conn_id=1,
        short_id=short_id,
        trusted=False,
        overlays=("vxlan",),
        extra=topology_features() if extra is None else extra,
    )


def make_node(name: PeerName, **options: Any) -> MeshNode:
    """A node with default options and no connection limit."""
    defaults: dict[str, Any] = {
        "nickname": "us",
        "uid": 1,
        "short_id": 1,
        "port": PORT,
        "discovery": True,
        "connection_limit": 0,
        "rng": random.Random(1),
        "now": 0.0,
    }
    return MeshNode(name=name, **{**defaults, **options})
