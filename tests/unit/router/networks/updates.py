"""Builds and records messages of the gossip channel `networks`."""

from __future__ import annotations

from weave_cli.base.peer_names import PeerName
from weave_cli.router.mesh.gossip import GossipData
from weave_cli.router.networks.messages import NetworkUpdate, Presence, decode_update

US, A, B = (PeerName(0x7A0000000001 + number) for number in range(3))
NOW = 1000.0


class RecordingChannel:
    """Implements Channel and records the broadcasts."""

    def __init__(self) -> None:
        self.updates: list[NetworkUpdate] = []

    def unicast(self, destination: PeerName, data: bytes) -> bool:
        raise AssertionError("updates must be broadcast")

    def broadcast(self, data: GossipData) -> None:
        self.updates.append(decode_update(data.encode(NOW)))

    def gossip(self, data: GossipData) -> None:
        raise AssertionError("updates must be broadcast")


def encode_update(**rows: tuple[int, set[int]]) -> bytes:
    names = {"us": US, "a": A, "b": B, "unknown": PeerName(99)}
    return NetworkUpdate(
        {names[key]: Presence(version, frozenset(vnis)) for key, (version, vnis) in rows.items()}
    ).encode(NOW)
