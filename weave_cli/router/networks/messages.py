"""Messages of the gossip channel `networks`.

    {"peers": {"7a4200000001": [VERSION, ["b198f4", ...]], ...}, "networks": {definitions by name},
     "networksOutside": {the same}}

A peer's entry lists the VNIs of its isolated networks; of two entries, the higher version wins. Unknown keys
are ignored, because later versions may add some.
"""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from itertools import zip_longest
from typing import Any, Final, Self

from weave_cli.base.errors import RemoteProtocolError, UsageError
from weave_cli.base.json_values import Json, JsonError, JsonSyntaxError, encode_compact
from weave_cli.base.peer_names import UNKNOWN_PEER, PeerName
from weave_cli.net.network_definition import MAX_NETWORKS, MAX_VERSION, Definition
from weave_cli.router.mesh.gossip import GossipData
from weave_cli.router.networks.definitions import decode_tables, encode_tables, merge_definitions

#: A mesh of 1,000 hosts with 100 networks each needs a tenth of this.
_MAX_MESSAGE_BYTES: Final = 16 << 20
#: Target size of a message, and the encoded sizes of a peer's entry and of one VNI.
_PART_BYTES: Final = 4 << 20
_ROW_BYTES: Final = 60
_VNI_BYTES: Final = 9
_MAX_PEERS: Final = 65_536
_MAX_VNIS: Final = 65_536

_PEER = re.compile(r"[0-9a-f]{12}", re.ASCII)
_VNI = re.compile(r"[0-9a-f]{6}", re.ASCII)


@dataclass(frozen=True, slots=True)
class Presence:
    """The VNIs of one peer's isolated networks, as of this version."""

    version: int
    vnis: frozenset[int]


@dataclass(frozen=True, slots=True)
class NetworkUpdate(GossipData):
    peers: Mapping[PeerName, Presence] = field(default_factory=dict)
    networks: Mapping[str, Definition] = field(default_factory=dict)

    def merge(self, other: Self) -> Self:
        merged = dict(self.peers)
        for name, row in other.peers.items():
            if name not in merged or row.version > merged[name].version:
                merged[name] = row
        return type(self)(merged, merge_definitions(self.networks, other.networks))

    def split(self) -> Sequence[Self]:
        """Split into messages of limited size, which receivers merge independently."""
        parts: list[dict[PeerName, Presence]] = [{}]
        size = 0
        for name, row in self.peers.items():
            size += _ROW_BYTES + _VNI_BYTES * len(row.vnis)
            if size > _PART_BYTES and parts[-1]:
                parts.append({})
                size = 0
            parts[-1][name] = row
        if len(parts) == 1 and len(self.networks) <= MAX_NETWORKS:
            return (self,)
        networks = list(self.networks.items())
        portions = [dict(networks[at : at + MAX_NETWORKS]) for at in range(0, len(networks), MAX_NETWORKS)]
        return [type(self)(part or {}, portion or {}) for part, portion in zip_longest(parts, portions)]

    def encode(self, now: float) -> bytes:
        rows = {
            f"{name:012x}": [row.version, [f"{vni:06x}" for vni in sorted(row.vnis)]]
            for name, row in sorted(self.peers.items())
        }
        message: dict[str, Any] = {"peers": rows} if rows else {}
        message.update(encode_tables(self.networks))
        return encode_compact(message)


def decode_update(data: bytes) -> NetworkUpdate:
    """Decode a network update. Raises RemoteProtocolError for malformed messages."""
    if len(data) > _MAX_MESSAGE_BYTES:
        raise RemoteProtocolError(f"network update is too large: {len(data)} bytes")
    try:
        message = Json.parse(data)
        rows = message.get("peers", {}).table(max_items=_MAX_PEERS)
    except JsonSyntaxError as error:
        raise RemoteProtocolError(f"network update is not valid JSON: {error}") from error
    except JsonError as error:
        raise RemoteProtocolError("network update has no valid table of peers") from error
    try:
        networks = decode_tables(message)
    except UsageError as error:
        raise RemoteProtocolError(f"network update: {error}") from error
    return NetworkUpdate({_read_peer(key): _read_presence(row) for key, row in rows.items()}, networks)


def _read_peer(text: str) -> PeerName:
    if not _PEER.fullmatch(text) or int(text, 16) == UNKNOWN_PEER:
        raise RemoteProtocolError(f"network update has an invalid peer name: {text!r:.40}")
    return PeerName(int(text, 16))


def _read_presence(row: Json) -> Presence:
    try:
        version, vnis = row.row(2)
        texts = [vni.text(pattern=_VNI) for vni in vnis.elements(max_items=_MAX_VNIS)]
        return Presence(version.integer(range(MAX_VERSION + 1)), frozenset(int(text, 16) for text in texts))
    except JsonError as error:
        raise RemoteProtocolError(f"network update has a malformed peer entry: {row!r:.80}") from error
