"""The introduction of two routers: protocol header and features (docs/protocol/mesh.md#introduction)."""

from __future__ import annotations

import re
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Final

from weave_cli.base.connection_failures import Failure, FailureCode, PeerRejectedError
from weave_cli.base.errors import RemoteProtocolError, UsageError
from weave_cli.base.go_booleans import FALSE_VALUES, TRUE_VALUES
from weave_cli.base.peer_names import UNKNOWN_PEER, PeerName, format_peer_name, parse_peer_name
from weave_cli.router.wire.gob_decode import decode_stream
from weave_cli.router.wire.gob_encode import encode_stream
from weave_cli.router.wire.gob_types import STRING, MapOf

#: Starts every connection, followed by the lowest and highest supported version.
PROTOCOL_MAGIC: Final = b"weave"
MIN_PROTOCOL_VERSION: Final = 1
MAX_PROTOCOL_VERSION: Final = 2
HEADER_SIZE: Final = 7
#: Flag that a router with two passwords sets in its highest version; other routers use their own highest.
TWO_PASSWORDS: Final = 0x80
#: Takes the place of the header if a router without a password does not admit the client's address.
REFUSAL_HEADER: Final = b"refused"

#: Follows the header in version 2; WITH_PASSWORD is followed by the public key.
NO_PASSWORD: Final = b"\x00"
WITH_PASSWORD: Final = b"\x01"
PUBLIC_KEY_SIZE: Final = 32

FEATURES: Final = MapOf(STRING, STRING)

_FLAVOUR: Final = "mac"
_KNOWN_KEYS: Final = frozenset(
    {"PeerNameFlavour", "Name", "NickName", "UID", "ConnID", "ShortID", "Trusted", "Overlays"}
)
#: Version 1 sends features unencrypted, so it sends only these and, with a password, the public key.
_VERSION_1_KEYS: Final = frozenset({"ConnID", "Name", "NickName", "PeerNameFlavour", "UID"})
_PUBLIC_KEY: Final = "PublicKey"


@dataclass(frozen=True, slots=True, kw_only=True)
class Features:
    """One side's introduction on one connection (docs/protocol/mesh.md#features).

    `uid` is random per router start, `conn_id` per connection and side. `short_id` is 0 to 4095. `overlays`
    is in order of preference, or None for peers that support only sleeve. `extra` has the keys that Go
    routers ignore.
    """

    name: PeerName
    nickname: str
    uid: int
    conn_id: int
    short_id: int | None = None
    trusted: bool = False
    overlays: tuple[str, ...] | None = None
    extra: Mapping[str, str] = field(default_factory=dict)

    def encode(self) -> bytes:
        """Encode as a gob stream for version 2."""
        return encode_stream((FEATURES, self.to_map()))

    def encode_version_1(self, public_key: bytes | None) -> bytes:
        """Encode as the start of the gob stream of version 1."""
        features = {key: value for key, value in self.to_map().items() if key in _VERSION_1_KEYS}
        if public_key is not None:
            features[_PUBLIC_KEY] = public_key.hex()
        return encode_stream((FEATURES, features))

    def to_map(self) -> dict[str, str]:
        features = {
            "PeerNameFlavour": _FLAVOUR,
            "Name": format_peer_name(self.name),
            "NickName": self.nickname,
            "UID": str(self.uid),
            "ConnID": str(self.conn_id),
            "Trusted": "true" if self.trusted else "false",
        }
        if self.short_id is not None:
            features["ShortID"] = str(self.short_id)
        if self.overlays is not None:
            features["Overlays"] = " ".join(self.overlays)
        return {**self.extra, **features}

    @classmethod
    def decode(cls, data: bytes) -> Features:
        """Decode the features in a peer's introduction. Raises RemoteProtocolError."""
        (features,) = decode_stream(data, FEATURES)
        return cls.from_map(features)

    @classmethod
    def decode_version_1(cls, data: bytes) -> tuple[Features, bytes | None]:
        """Return features and public key; unknown keys are dropped. Raises RemoteProtocolError."""
        (features,) = decode_stream(data, FEATURES)
        public_key = features.get(_PUBLIC_KEY)
        safe = {key: value for key, value in features.items() if key in _VERSION_1_KEYS}
        return cls.from_map(safe), None if public_key is None else _parse_public_key(public_key)

    @classmethod
    def from_map(cls, features: Mapping[str, str]) -> Features:
        """Build the features from a map of strings.

        Raises RemoteProtocolError naming a missing or invalid key.
        """
        for key in ("PeerNameFlavour", "Name", "NickName", "UID", "ConnID"):
            if key not in features:
                raise RemoteProtocolError(f"field {key} is missing")
        if (flavour := features["PeerNameFlavour"]) != _FLAVOUR:
            raise RemoteProtocolError(f"peer name flavour mismatch (ours: {_FLAVOUR}, theirs: {flavour})")
        overlays = features.get("Overlays")
        short_id = features.get("ShortID")
        return cls(
            name=_parse_name(features["Name"]),
            nickname=features["NickName"],
            uid=_parse_number("UID", features["UID"], 1 << 64),
            conn_id=_parse_number("ConnID", features["ConnID"], 1 << 64),
            short_id=None if short_id is None else _parse_number("ShortID", short_id, 1 << 12),
            trusted=_parse_bool("Trusted", features.get("Trusted", "false")),
            overlays=None if overlays is None else tuple(overlays.split(" ")) if overlays else (),
            extra={key: value for key, value in features.items() if key not in _KNOWN_KEYS},
        )


def negotiate_version(header: bytes, *, lowest: int = MIN_PROTOCOL_VERSION) -> int:
    """Return the connection's version, given the peer's header. Raises RemoteProtocolError.

    `lowest` is the lowest version that we offer.
    """
    if header[:5] != PROTOCOL_MAGIC:
        raise RemoteProtocolError(f"not the weave protocol: {header[:5]!r}")
    low, high = header[5], header[6] & ~TWO_PASSWORDS
    version = min(high, MAX_PROTOCOL_VERSION)
    if version < max(low, lowest):
        raise RemoteProtocolError(
            f"no common protocol version (ours: {lowest}..{MAX_PROTOCOL_VERSION}, theirs: {low}..{high})"
        )
    return version


def check_refusal(header: bytes, *, has_password: bool) -> None:
    """Raise PeerRejectedError if the router that we have dialled does not admit our address."""
    if header == REFUSAL_HEADER:
        check_encryption(ours=has_password, theirs=False)
        message = "refused: without encryption, it admits only private addresses and hosts that it knows"
        raise PeerRejectedError(Failure(message, FailureCode.UNKNOWN_ADDRESS))


def has_two_passwords(header: bytes) -> bool:
    """Whether the peer's header says that it accepts two passwords."""
    return bool(header[6] & TWO_PASSWORDS)


def check_encryption(*, ours: bool, theirs: bool) -> None:
    """Raise PeerRejectedError if only one side has a password."""
    if ours and not theirs:
        message = (
            "password specified, but peer requested an unencrypted connection: "
            "it was launched without password"
        )
        raise PeerRejectedError(Failure(message, FailureCode.PEER_HAS_NO_PASSWORD))
    if theirs and not ours:
        message = (
            "no password specified, but peer requested an encrypted connection: "
            "it was launched with a password"
        )
        raise PeerRejectedError(Failure(message, FailureCode.PEER_REQUIRES_PASSWORD))


def _parse_public_key(text: str) -> bytes:
    if not re.fullmatch(r"[0-9a-fA-F]{64}", text, re.ASCII):
        raise RemoteProtocolError(f"field {_PUBLIC_KEY} is not a {PUBLIC_KEY_SIZE}-byte key: {text[:80]!r}")
    return bytes.fromhex(text)


def _parse_name(text: str) -> PeerName:
    try:
        name = parse_peer_name(text)
    except UsageError as error:
        raise RemoteProtocolError(str(error)) from error
    if name == UNKNOWN_PEER:
        raise RemoteProtocolError(f"peer uses the reserved name: {text}")
    return name


def _parse_number(key: str, text: str, limit: int) -> int:
    if not re.fullmatch(r"[0-9]{1,20}", text, re.ASCII) or int(text) >= limit:
        raise RemoteProtocolError(f"field {key} is not a number below {limit}: {text[:40]!r}")
    return int(text)


def _parse_bool(key: str, text: str) -> bool:
    if text in TRUE_VALUES or text in FALSE_VALUES:
        return text in TRUE_VALUES
    raise RemoteProtocolError(f"field {key} is neither true nor false: {text[:40]!r}")
