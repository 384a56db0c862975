"""Builds and decodes the packets of one neighbour. No I/O.

Frames are queued in two streams until the end of a batch, and share packets where they fit.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import TYPE_CHECKING

from weave_cli.base.peer_names import pack_peer_name
from weave_cli.router.datapath.forwarder.fragmentation import IPV4_ETHERTYPE, FittedFrame, fit_frame, has_df
from weave_cli.router.datapath.forwarder.messages import SetNeighbour
from weave_cli.router.datapath.forwarder.sleeve_packets import (
    ETHERNET_HEADER_LEN,
    FRAME_HEADER_LEN,
    MAX_PAYLOAD,
    NAME_LEN,
    PLAIN_PACKET_OVERHEAD,
    SAFE_MTU,
    SEALED_PACKET_OVERHEAD,
    UNFINISHED,
)
from weave_cli.router.datapath.overlay.vni_header import MARK_LEN, VXLAN_HEADER, mark_frame

if TYPE_CHECKING:
    from weave_cli.router.datapath.forwarder.encryption import PacketSealer

#: The result for a frame that fits, shared to avoid an allocation.
_NOTHING_DROPPED = FittedFrame()


class Stream:
    """Queued frames for one neighbour, either all with DF or all without."""

    def __init__(self, sender: bytes, sealer: PacketSealer | None, *, dont_fragment: bool) -> None:
        self._sender = sender
        self._sealer = sealer
        self._dont_fragment = dont_fragment
        self._overhead = PLAIN_PACKET_OVERHEAD if sealer is None else SEALED_PACKET_OVERHEAD
        self._parts: list[bytes] = []
        self._size = self._overhead
        self._packets: list[bytes] = []
        self._max_single = self._max_combined = MAX_PAYLOAD

    def limit(self, max_payload: int) -> None:
        """Set the size limit for packets with several frames. In the DF stream it applies to all packets."""
        self._max_combined = max_payload
        self._max_single = max_payload if self._dont_fragment else MAX_PAYLOAD

    def add(self, peers: bytes, frame: bytes) -> bool:
        """Queue a frame; `peers` are its source and destination peer, packed. False if it cannot fit."""
        size = FRAME_HEADER_LEN + len(frame)
        if self._overhead + size > self._max_single:
            return False
        if self._parts and self._size + size > self._max_combined:
            self._close_packet()
        self._parts += (peers, len(frame).to_bytes(2, "big"), frame)
        self._size += size
        return True

    def add_each(self, peers: bytes, frames: Sequence[bytes]) -> bool:
        """Queue one packet per frame. False if that would waste space, or the first frame does not fit."""
        size = self._overhead + FRAME_HEADER_LEN + len(frames[0])
        if not self._max_combined // 2 < size <= self._max_single:
            return False
        if self._parts:
            self._close_packet()
        for frame in frames:
            self._pack(b"".join((peers, len(frame).to_bytes(2, "big"), frame)))
        return True

    def add_special(self, peers: bytes, frame: bytes) -> None:
        """Queue a size probe in a packet of its own, ignoring the size limits."""
        if self._parts:
            self._close_packet()
        self._parts += (peers, len(frame).to_bytes(2, "big"), frame)
        self._close_packet()

    def take(self) -> list[bytes]:
        if self._parts:
            self._close_packet()
        packets = self._packets
        self._packets = []
        return packets

    def _close_packet(self) -> None:
        self._pack(b"".join(self._parts))
        self._parts = []
        self._size = self._overhead

    def _pack(self, frames: bytes) -> None:
        if self._sealer is None:
            packet = self._sender + frames
        else:
            packet = self._sealer.seal(frames, dont_fragment=self._dont_fragment)
        self._packets.append(packet)


class NeighbourLink:
    """The connection to a neighbour."""

    def __init__(self, us: bytes, settings: SetNeighbour) -> None:
        sealer = opener = None
        if settings.session_key is not None:
            # Imported late: libsodium takes 3 MB, and most networks are not encrypted.
            from weave_cli.router.datapath.forwarder.encryption import PacketOpener, PacketSealer

            sealer = PacketSealer(settings.session_key, is_initiator=settings.is_initiator, sender=us)
            opener = PacketOpener(settings.session_key, is_initiator=settings.is_initiator)
        self._opener = opener
        self.is_sealed = opener is not None
        self.with_df = Stream(us, sealer, dont_fragment=True)
        self.without_df = Stream(us, sealer, dont_fragment=False)
        self.name = settings.name
        self.packed_name = pack_peer_name(settings.name)
        self.special_peers = us + self.packed_name
        self.unfinished_peers = UNFINISHED + self.packed_name
        self.conn_id = settings.conn_id
        self.reported_path_mtu: int | None = None
        #: Whether a frame that not every path carries was added since the last flush.
        self.has_large_frames = False
        self.next_traffic_report = 0.0
        self._for_vxlan: list[bytes] = []
        self.change(settings)

    def change(self, settings: SetNeighbour) -> None:
        """Apply new settings for the same connection."""
        self.address = settings.address
        self.local_ip = settings.local_ip
        self.mtu = settings.mtu
        self.fragments_pass = settings.fragments_pass
        self.completes_checksums = settings.completes_checksums
        self.vxlan_mode = settings.vxlan_mode
        self.vxlan_address = settings.vxlan_address
        self.vxlan_source = None if settings.vxlan_source is None else settings.vxlan_source[0]
        self.with_df.limit(settings.max_payload)
        self.without_df.limit(settings.max_payload)
        self.reported_path_mtu = None

    def takes_unfinished(self, size: int) -> bool:
        """Whether a local frame of this size, including its mark, may be sent to the neighbour unfinished.

        An unfinished frame must not be fragmented.
        """
        return self.completes_checksums and size <= self.mtu + ETHERNET_HEADER_LEN

    def add(self, peers: bytes, frame: bytes, mark: bytes, *, is_flooded: bool) -> FittedFrame:
        """Queue a frame with its network's mark, fragmented if necessary. The result reports a drop."""
        mtu = self.mtu - MARK_LEN if mark else self.mtu
        length = len(frame)
        if length > SAFE_MTU:
            self.has_large_frames = True
        # Fast path: IPv4 with DF that fits.
        if length <= mtu + ETHERNET_HEADER_LEN and frame[20:21] == b"\x40":
            marked = mark_frame(frame, mark) if mark else frame
            if frame[12:14] == IPV4_ETHERTYPE and self.with_df.add(peers, marked):
                return _NOTHING_DROPPED
        fitted = fit_frame(frame, mtu=mtu, fragments_pass=self.fragments_pass, is_flooded=is_flooded)
        stream = self.with_df if fitted.dont_fragment else self.without_df
        for fragment in fitted.frames:
            if not stream.add(peers, mark_frame(fragment, mark) if mark else fragment):
                return FittedFrame(drop_reason="that exceeds the maximum packet size")
        return fitted

    def add_segments(self, peers: bytes, frames: Sequence[bytes]) -> bool:
        """Queue the pieces of a large TCP segment, which must fit. False if each has to go through `add`."""
        if len(frames[0]) > SAFE_MTU:
            self.has_large_frames = True
        return len(frames) > 1 and has_df(frames[0]) and self.with_df.add_each(peers, frames)

    def add_for_vxlan(self, frames: Iterable[bytes]) -> None:
        """Queue frames for the neighbour's VXLAN device, as if our VXLAN device had sent them."""
        self._for_vxlan += [VXLAN_HEADER + frame for frame in frames]

    def take_for_vxlan(self) -> list[bytes]:
        datagrams = self._for_vxlan
        self._for_vxlan = []
        return datagrams

    def open(self, payload: bytes) -> bytes | None:
        """The list of frames in a packet; None for a replay. Raises RemoteProtocolError if it is invalid."""
        return payload[NAME_LEN:] if self._opener is None else self._opener.open(payload)
