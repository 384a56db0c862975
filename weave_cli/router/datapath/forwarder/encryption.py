"""Encryption of sleeve packets: nonces, counters and replay protection (docs/protocol/overlay.md#packets).

The highest bit of the sequence number is set in the DF stream; each stream counts from 0. Byte 0 of the nonce
is 0x80 if the sender dialled the TCP connection, else 0x00; bytes 16-23 are the sequence number as sent; the
rest is zero. So a key never sees a nonce twice, across both directions, both streams and the TCP connection,
whose nonces start with 0x40 or 0xc0.

libsodium is called directly, with a reused buffer: `nacl.bindings` allocates several buffers per packet,
which takes almost as long as the encryption itself.
"""

from __future__ import annotations

from typing import Final

from nacl._sodium import ffi, lib  # type: ignore[import-not-found]

from weave_cli.base.errors import RemoteProtocolError
from weave_cli.router.datapath.forwarder.sleeve_packets import NAME_LEN, SEALED_PACKET_OVERHEAD

_DF_BIT: Final = 1 << 63
_WINDOW_BITS: Final = 20
_OFFSET_MASK: Final = (1 << _WINDOW_BITS) - 1
_SEQUENCE_LEN: Final = 8
_HEADER_LEN: Final = NAME_LEN + _SEQUENCE_LEN
_TAG_LEN: Final = SEALED_PACKET_OVERHEAD - _HEADER_LEN
_KEY_LEN: Final = 32
#: Enough for most networks; the buffer grows for larger packets.
_INITIAL_BUFFER_LEN: Final = 2048


class PacketSealer:
    """Encrypts outgoing packets of one connection."""

    def __init__(self, key: bytes, *, is_initiator: bool, sender: bytes) -> None:
        """Set up encryption for our direction of the connection.

        `sender` is our packed peer name.
        """
        self._key = _validate_key(key)
        self._nonce_prefix = _nonce_prefix(is_initiator)
        self._sender = sender
        self._next = 0
        self._next_df = _DF_BIT
        self._allocate(_INITIAL_BUFFER_LEN)

    def seal(self, frames: bytes, *, dont_fragment: bool) -> bytes:
        """Encrypt a list of frames and return the UDP payload."""
        if dont_fragment:
            number = self._next_df
            self._next_df += 1
        else:
            number = self._next
            self._next += 1
        size = SEALED_PACKET_OVERHEAD + len(frames)
        if size > self._capacity:
            self._allocate(size)
        sequence = number.to_bytes(_SEQUENCE_LEN, "big")
        self._packet[NAME_LEN:_HEADER_LEN] = sequence
        lib.crypto_secretbox_easy(
            self._sealed_at, frames, len(frames), self._nonce_prefix + sequence, self._key
        )
        sealed: bytes = self._packet[:size]
        return sealed

    def _allocate(self, size: int) -> None:
        """Allocate the buffer. Packets are built in place, after the constant sender name."""
        self._capacity = size
        self._memory = ffi.new("unsigned char[]", size)
        self._packet = ffi.buffer(self._memory)
        self._packet[:NAME_LEN] = self._sender
        self._sealed_at = self._memory + _HEADER_LEN


class PacketOpener:
    """Decrypts incoming packets of one connection."""

    def __init__(self, key: bytes, *, is_initiator: bool) -> None:
        """Set up decryption for the neighbour's direction of the connection.

        `is_initiator` is our own role.
        """
        self._key = _validate_key(key)
        self._nonce_prefix = _nonce_prefix(not is_initiator)
        self._seen = ReplayWindow()
        self._seen_df = ReplayWindow()
        self._allocate(_INITIAL_BUFFER_LEN)

    def open(self, payload: bytes) -> bytes | None:
        """Decrypt a UDP payload to its list of frames; None if it is a replay or too old.

        Raises RemoteProtocolError if it is forged, corrupt, or from an earlier connection.
        """
        sequence = payload[NAME_LEN : NAME_LEN + _SEQUENCE_LEN]
        if len(sequence) < _SEQUENCE_LEN:
            raise RemoteProtocolError(f"encrypted sleeve packet of {len(payload)} bytes is too short")
        sealed = payload[_HEADER_LEN:]
        size = len(sealed) - _TAG_LEN
        if size > self._capacity:
            self._allocate(size)
        # libsodium rejects input that is shorter than a tag.
        if lib.crypto_secretbox_open_easy(
            self._memory, sealed, len(sealed), self._nonce_prefix + sequence, self._key
        ):
            raise RemoteProtocolError("cannot decrypt sleeve packet with the connection's key")
        number = int.from_bytes(sequence, "big")
        # Only after decryption: a forged sequence number must not move the window.
        window = self._seen_df if number & _DF_BIT else self._seen
        if not window.admit(number & ~_DF_BIT):
            return None
        frames: bytes = self._opened[:size]
        return frames

    def _allocate(self, size: int) -> None:
        self._capacity = size
        self._memory = ffi.new("unsigned char[]", size)
        self._opened = ffi.buffer(self._memory)


class ReplayWindow:
    """Tracks the sequence numbers seen in the latest window of 2^20, and in the one before it."""

    def __init__(self) -> None:
        self._window = 0
        self._used = bytearray()
        self._used_before = bytearray()

    def admit(self, number: int) -> bool:
        """Record the number and return whether it is new."""
        window = number >> _WINDOW_BITS
        offset = number & _OFFSET_MASK
        if window == self._window:
            used = self._used
        elif window > self._window:
            self._used_before = self._used if window == self._window + 1 else bytearray()
            self._used = used = bytearray()
            self._window = window
        elif window == self._window - 1:
            used = self._used_before
        else:
            return False
        at = offset >> 3
        bit = 1 << (offset & 7)
        if at >= len(used):
            # Grows on demand: most connections never need all 131,072 bytes.
            used.extend(bytes(at - len(used) + 512))
        elif used[at] & bit:
            return False
        used[at] |= bit
        return True


def _validate_key(key: bytes) -> bytes:
    """Return the key, or raise ValueError if its length is wrong, which libsodium does not check."""
    if len(key) != _KEY_LEN:
        raise ValueError(f"invalid key length: {len(key)} bytes")
    return key


def _nonce_prefix(is_initiator: bool) -> bytes:
    """The first 16 bytes of the nonce of each packet sent in this role."""
    return (b"\x80" if is_initiator else b"\0") + bytes(15)
