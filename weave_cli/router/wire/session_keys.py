"""Key exchange and encryption of a connection (docs/protocol/mesh.md#encryption).

The caller supplies a random private key for each connection. Keys and passwords never appear in a repr.
"""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from hashlib import sha256
from typing import Final

from nacl import bindings
from nacl.exceptions import CryptoError

from weave_cli.base.connection_failures import Failure, FailureCode, PeerRejectedError
from weave_cli.base.errors import RemoteProtocolError

#: Size of private, public and session keys.
KEY_SIZE: Final = bindings.crypto_scalarmult_SCALARBYTES

_FROM_INITIATOR: Final = 0xC0
_FROM_ACCEPTOR: Final = 0x40

_MISMATCH: Final = Failure(
    "Unable to decrypt TCP msg: the password of the peer is not ours", FailureCode.WRONG_PASSWORD
)
_DAMAGED: Final = Failure("Unable to decrypt TCP msg", FailureCode.DECRYPTION_FAILED)


@dataclass(frozen=True, slots=True)
class Secret:
    """One side's password and fresh private key. `old_password` is also accepted during a rotation."""

    password: bytes = field(repr=False)
    private_key: bytes = field(repr=False)
    old_password: bytes | None = field(default=None, repr=False)

    @property
    def public_key(self) -> bytes:
        return bindings.crypto_scalarmult_base(self.private_key)

    def agree(
        self, remote_public_key: bytes, *, initiator: bool, peer_has_two: bool = False
    ) -> ConnectionCipher:
        """Derive the session keys. Raises RemoteProtocolError.

        `initiator` is True if we dialled, and `peer_has_two` if the peer announced two passwords.
        """
        try:
            shared = bindings.crypto_box_beforenm(remote_public_key, self.private_key)
        except CryptoError as error:
            # A low-order point, which would give the same shared key for every private key.
            raise RemoteProtocolError("the peer's public key is invalid") from error
        passwords = [password for password in (self.password, self.old_password) if password is not None]
        seals = [Seal(sha256(shared + password).digest(), initiator=initiator) for password in passwords]
        return ConnectionCipher(seals, initiator=initiator, peer_has_two=peer_has_two)


class ConnectionCipher:
    """Encrypts a connection, and selects the common password if either side has two.

    A side with two passwords waits for the peer's first message, which shows which one to use. If both have
    two, the initiator goes first and sends its first message encrypted with each of its passwords.
    """

    #: Number of bytes that encryption adds.
    overhead: Final = bindings.crypto_secretbox_MACBYTES

    def __init__(self, seals: Sequence[Seal], *, initiator: bool, peer_has_two: bool) -> None:
        """Set up the cipher for one connection.

        `seals` has one entry per password of ours, the preferred one first.
        """
        self._seals = seals
        self._chosen = seals[0] if len(seals) == 1 else None
        self._begins_with_both = initiator and peer_has_two
        self._gets_both = peer_has_two and not initiator

    @property
    def session_key(self) -> bytes:
        return self._seal.session_key

    @property
    def uses_old_password(self) -> bool:
        return self._seal is not self._seals[0]

    def begin(self, message: bytes) -> bytes | None:
        """Encrypt our first message; None if it must wait until the peer's has been decrypted."""
        if self._chosen is not None:
            return self._chosen.seal(message)
        return b"".join(seal.seal(message) for seal in self._seals) if self._begins_with_both else None

    def seal(self, message: bytes) -> bytes:
        """Encrypt our next message."""
        return self._seal.seal(message)

    def open(self, sealed: bytes) -> bytes:
        """Decrypt the other side's next message; raises RemoteProtocolError."""
        if self._chosen is not None:
            return self._chosen.open(sealed)
        half = len(sealed) // 2
        for offer in (sealed[:half], sealed[half:]) if self._gets_both else (sealed,):
            for seal in self._seals:
                with suppress(PeerRejectedError):
                    message = seal.open(offer)
                    self._chosen = seal
                    return message
        self._chosen = self._seals[0]
        raise PeerRejectedError(_MISMATCH)

    @property
    def _seal(self) -> Seal:
        assert self._chosen is not None
        return self._chosen


class Seal:
    """Encrypts and decrypts the messages of one connection, in order; nonces are not sent."""

    def __init__(self, session_key: bytes, *, initiator: bool) -> None:
        self.session_key = session_key
        ours = _FROM_INITIATOR
        theirs = _FROM_ACCEPTOR
        self._ours, self._theirs = (ours, theirs) if initiator else (theirs, ours)
        self._sealed = 0
        self._opened = 0

    def seal(self, message: bytes) -> bytes:
        """Encrypt our next message."""
        nonce = _nonce(self._ours, self._sealed)
        self._sealed += 1
        return bindings.crypto_secretbox(message, nonce, self.session_key)

    def open(self, sealed: bytes) -> bytes:
        """Decrypt the other side's next message; raises RemoteProtocolError."""
        try:
            message = bindings.crypto_secretbox_open(
                sealed, _nonce(self._theirs, self._opened), self.session_key
            )
        except CryptoError as error:
            # The first message shows whether the passwords match; a later failure means corruption.
            raise PeerRejectedError(_DAMAGED if self._opened else _MISMATCH) from error
        self._opened += 1
        return message


def _nonce(sender: int, number: int) -> bytes:
    return bytes((sender,)) + bytes(15) + number.to_bytes(8, "big")
