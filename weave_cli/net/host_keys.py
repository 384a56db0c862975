"""A host's key pair, which signs (Ed25519) and receives sealed boxes (X25519). Public keys are in hex."""

from __future__ import annotations

from typing import Final

from nacl.exceptions import CryptoError
from nacl.public import SealedBox
from nacl.signing import SigningKey, VerifyKey

SEED_SIZE: Final = 32
SIGNATURE_SIZE: Final = 64
KEY_PATTERN: Final = "[0-9a-f]{64}"


class HostKey:
    def __init__(self, seed: bytes) -> None:
        self.seed = seed
        self._key = SigningKey(seed)
        self.public = bytes(self._key.verify_key).hex()

    def sign(self, message: bytes) -> bytes:
        return self._key.sign(message).signature

    def unseal(self, box: bytes) -> bytes | None:
        """Open a box from `seal`; None if it is damaged or meant for another key."""
        try:
            return SealedBox(self._key.to_curve25519_private_key()).decrypt(box)
        except CryptoError:
            return None


def is_signed_by(key: str, message: bytes, signature: bytes) -> bool:
    try:
        VerifyKey(bytes.fromhex(key)).verify(message, signature)
    except (CryptoError, ValueError):
        return False
    return True


def seal(key: str, message: bytes) -> bytes:
    """Encrypt for the owner of the key. The result is empty if no host can have that key."""
    try:
        return bytes(SealedBox(VerifyKey(bytes.fromhex(key)).to_curve25519_public_key()).encrypt(message))
    except CryptoError:
        return b""
