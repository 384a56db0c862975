"""Messages of the gossip channel `networks`.

    {"peers": {"7a4200000001": [VERSION, ["b198f4", ...]], ...}, "networks": {as in definitions.py},
     "networksOutside": {the same}}

The entry of a peer has the numbers of its isolated networks; of two entries, the one with the higher version
counts. Unknown keys are ignored, as later versions may add some.
"""

from __future__ import annotations

import json
import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from itertools import islice, zip_longest
from typing import Any, Final, Self

from weave_cli.base.errors import RemoteProtocolError, UsageError
from weave_cli.base.names import UNKNOWN_PEER, PeerName
from weave_cli.router.networks.definitions import (
    LARGEST_VERSION,
    MAX_NETWORKS,
    Definition,
    decode_tables,
    encode_tables,
    merge_definitions,
)

#: A mesh of a thousand hosts with a hundred networks each needs a tenth.
LARGEST_MESSAGE: Final = 16 << 20
#: Target size of a message, and the size of an entry and of a number in it.
_PART_BYTES: Final = 4 << 20
_ROW_BYTES: Final = 60
_VNI_BYTES: Final = 9
_MAX_PEERS: Final = 65_536
_MAX_NETWORKS: Final = 65_536

_PEER = re.compile(r"[0-9a-f]{12}", re.ASCII)
_VNI = re.compile(r"[0-9a-f]{6}", re.ASCII)


@dataclass(frozen=True, slots=True)
class Presence:
    """The isolated networks of one peer, by number, as of this version."""

    version: int
    vnis: frozenset[int]


@dataclass(frozen=True, slots=True)
class NetworkNews:
    """Implements GossipData."""

    peers: Mapping[PeerName, Presence] = field(default_factory=dict)
    networks: Mapping[str, Definition] = field(default_factory=dict)

    def merge(self, other: Self) -> Self:
        merged = dict(self.peers)
        for name, row in other.peers.items():
            if name not in merged or row.version > merged[name].version:
                merged[name] = row
        return type(self)(merged, merge_definitions(self.networks, other.networks))

    def split(self) -> Sequence[Self]:
        """Itself or parts of it: receivers merge each message on its own."""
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
        waiting = dict(self.networks)
        portions: list[dict[str, Definition]] = []
        while waiting:
            portions.append(dict(islice(waiting.items(), MAX_NETWORKS)))
            waiting = dict(islice(waiting.items(), MAX_NETWORKS, None))
        return [type(self)(part or {}, portion or {}) for part, portion in zip_longest(parts, portions)]

    def encode(self, now: float) -> bytes:
        rows = {
            f"{name:012x}": [row.version, [f"{vni:06x}" for vni in sorted(row.vnis)]]
            for name, row in sorted(self.peers.items())
        }
        said: dict[str, Any] = {"peers": rows} if rows else {}
        said.update(encode_tables(self.networks))
        return json.dumps(said, separators=(",", ":")).encode()


def decode_news(data: bytes) -> NetworkNews:
    """Raises RemoteProtocolError for malformed messages."""
    if len(data) > LARGEST_MESSAGE:
        raise RemoteProtocolError(f"news of networks of {len(data)} bytes")
    try:
        said = json.loads(data)
    except (ValueError, RecursionError) as error:
        raise RemoteProtocolError(f"news of networks are no JSON: {error}") from error
    rows = said.get("peers", {}) if isinstance(said, dict) else None
    if not isinstance(rows, dict) or len(rows) > _MAX_PEERS:
        raise RemoteProtocolError("news of networks without a table of peers")
    try:
        networks = decode_tables(said)
    except UsageError as error:
        raise RemoteProtocolError(f"news of networks: {error}") from error
    return NetworkNews({_read_peer(key): _read_presence(row) for key, row in rows.items()}, networks)


def _read_peer(text: str) -> PeerName:
    if not _PEER.fullmatch(text) or int(text, 16) == UNKNOWN_PEER:
        raise RemoteProtocolError(f"news of networks of no peer: {text!r:.40}")
    return PeerName(int(text, 16))


def _read_presence(row: Any) -> Presence:
    match row:
        case [int(version), list(vnis)] if (
            type(version) is int and 0 <= version <= LARGEST_VERSION and len(vnis) <= _MAX_NETWORKS
        ):
            if all(isinstance(vni, str) and _VNI.fullmatch(vni) for vni in vnis):
                return Presence(version, frozenset(int(vni, 16) for vni in vnis))
    raise RemoteProtocolError(f"news of networks with a malformed row: {row!r:.80}")
