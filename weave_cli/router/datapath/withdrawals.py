"""Gossip channel `mac-withdrawals` (docs/protocol/overlay.md#mac-withdrawals). No I/O.

A message lists MAC addresses that have left the sender, so that other hosts forget them immediately. Nothing
is stored or retransmitted: on a host that misses a message the entries expire, as they do on Go routers.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from typing import Final, Self

from weave_cli.base.errors import RemoteProtocolError
from weave_cli.base.json_values import Json, JsonError, JsonSyntaxError, encode_compact
from weave_cli.base.peer_names import PeerName
from weave_cli.router.mesh.gossip import Gossiper

CHANNEL: Final = "mac-withdrawals"

_MAX_BYTES: Final = 2 << 20
#: Per message, which then takes half of _MAX_BYTES.
_MAX_MACS: Final = 65_536

_VNI = re.compile(r"[0-9a-f]{6}", re.ASCII)
_MAC = re.compile(r"[0-9a-f]{12}", re.ASCII)

#: MAC addresses, 6 bytes each, by the VXLAN network identifier of their network.
MacsByVni = Mapping[int, frozenset[bytes]]


@dataclass(frozen=True, slots=True)
class Withdrawal:
    """The MAC addresses that have left a host, by VNI. Implements GossipData."""

    macs: MacsByVni

    def merge(self, other: Self) -> Self:
        vnis = self.macs.keys() | other.macs.keys()
        none: frozenset[bytes] = frozenset()
        return type(self)({vni: self.macs.get(vni, none) | other.macs.get(vni, none) for vni in vnis})

    def split(self) -> Sequence[Self]:
        if sum(map(len, self.macs.values())) <= _MAX_MACS:
            return (self,)
        parts = []
        for vni, macs in self.macs.items():
            ordered = sorted(macs)
            for start in range(0, len(ordered), _MAX_MACS):
                parts.append(type(self)({vni: frozenset(ordered[start : start + _MAX_MACS])}))
        return parts

    def encode(self, now: float) -> bytes:
        macs = {f"{vni:06x}": sorted(mac.hex() for mac in macs) for vni, macs in sorted(self.macs.items())}
        return encode_compact({"macs": macs})


def decode_withdrawal(data: bytes) -> Withdrawal:
    """Decode a withdrawal of MAC addresses.

    Raises RemoteProtocolError for a malformed message. Unknown keys are ignored.
    """
    if len(data) > _MAX_BYTES:
        raise RemoteProtocolError(f"MAC withdrawal is too large: {len(data)} bytes")
    try:
        rows = Json.parse(data).get("macs", {}).table()
    except JsonSyntaxError as error:
        raise RemoteProtocolError(f"MAC withdrawal is not valid JSON: {error}") from error
    except JsonError as error:
        raise RemoteProtocolError("MAC withdrawal without a table") from error
    return Withdrawal({_read_vni(key): _read_macs(row) for key, row in rows.items()})


class WithdrawalChannel(Gossiper):
    """The gossip channel for MAC addresses that have left a host.

    `on_withdrawn` gets the peer that sent the message, and the MAC addresses.
    """

    def __init__(self, on_withdrawn: Callable[[PeerName, MacsByVni], None]) -> None:
        self._on_withdrawn = on_withdrawn

    def withdraw(self, macs: MacsByVni) -> None:
        """Announce to all peers that these addresses have left this host."""
        self.channel.broadcast(Withdrawal(macs))

    def on_broadcast(self, source: PeerName, data: bytes, now: float) -> Withdrawal:
        withdrawal = decode_withdrawal(data)
        self._on_withdrawn(source, withdrawal.macs)
        return withdrawal


def _read_vni(text: str) -> int:
    if not _VNI.fullmatch(text):
        raise RemoteProtocolError(f"MAC withdrawal with a malformed network: {text!r:.40}")
    return int(text, 16)


def _read_macs(row: Json) -> frozenset[bytes]:
    try:
        macs = row.elements(max_items=_MAX_MACS)
    except JsonError as error:
        raise RemoteProtocolError(f"MAC withdrawal with a malformed row: {row!r:.80}") from error
    try:
        return frozenset(bytes.fromhex(mac.text(pattern=_MAC)) for mac in macs)
    except JsonError as error:
        raise RemoteProtocolError(f"MAC withdrawal with a malformed MAC address: {row!r:.80}") from error
