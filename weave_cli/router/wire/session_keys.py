"""Key exchange and encryption of a connection (docs/protocol/mesh.md#encryption).

The caller passes in a random private key for each connection. Nothing here is ever printed.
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
    """The password and a fresh private key of one side.

    old_password: accepted as well while hosts change from it to the other one.
    """

    password: bytes = field(repr=False)
    private_key: bytes = field(repr=False)
    old_password: bytes | None = field(default=None, repr=False)

    @property
    def public_key(self) -> bytes:
        return bindings.crypto_scalarmult_base(self.private_key)

    def agree(
        self, remote_public_key: bytes, *, initiator: bool, peer_has_two: bool = False
    ) -> ConnectionCipher:
        """Derive the session keys. initiator: whether we dialled. peer_has_two: passwords, as it says.

        Raises RemoteProtocolError.
        """
        try:
            shared = bindings.crypto_box_beforenm(remote_public_key, self.private_key)
        except CryptoError as error:
            # One of the few points that give everybody the same shared key.
            raise RemoteProtocolError("the peer's public key is none") from error
        passwords = [one for one in (self.password, self.old_password) if one is not None]
        seals = [Seal(sha256(shared + one).digest(), initiator=initiator) for one in passwords]
        return ConnectionCipher(seals, initiator=initiator, peer_has_two=peer_has_two)


class ConnectionCipher:
    """Encrypts a connection with the password that both sides have, if one of them has two.

    Whoever has two waits for the peer's first message, which shows the password, and answers with the same.
    If both have two, the initiator begins: it sends its first message encrypted with each of its passwords.
    """

    #: Number of bytes that encryption adds.
    overhead: Final = bindings.crypto_secretbox_MACBYTES

    def __init__(self, seals: Sequence[Seal], *, initiator: bool, peer_has_two: bool) -> None:
        """seals: for each of our passwords, the preferred one first."""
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
        """Encrypt our first message; None if it has to wait until the peer's was opened."""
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
        ours, theirs = _FROM_INITIATOR, _FROM_ACCEPTOR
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
            # The first message shows whether the passwords are equal; later ones can only be damaged.
            raise PeerRejectedError(_DAMAGED if self._opened else _MISMATCH) from error
        self._opened += 1
        return message


def _nonce(sender: int, number: int) -> bytes:
    return bytes((sender,)) + bytes(15) + number.to_bytes(8, "big")
