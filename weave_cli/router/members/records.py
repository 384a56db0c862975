"""The signed records from which each host derives the members (docs/protocol/members.md#records)."""

from __future__ import annotations

import json
import re
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass
from ipaddress import ip_address
from typing import Final

from weave_cli.base.errors import RemoteProtocolError
from weave_cli.base.json_values import Json
from weave_cli.base.peer_names import PeerName
from weave_cli.net.host_keys import KEY_PATTERN, HostKey, is_signed_by

MAX_NICKNAME: Final = 255
MAX_ADDRESSES: Final = 4

_RECORD: Final = re.compile(f"({KEY_PATTERN}) ([0-9a-f]{{128}}) (\\{{[ -~]*)")
_KEY: Final = re.compile(KEY_PATTERN)
_BOX: Final = re.compile("(?:[0-9a-f]{2}){0,80}")
#: Unix times must stay within the years that can be formatted.
_TIMES: Final = range(1 << 36)


@dataclass(frozen=True, slots=True)
class MemberRecord:
    """A signed membership record.

    `text` is the signed form, which is stored and sent.
    """

    text: str
    signer: str


@dataclass(frozen=True, slots=True)
class Profile(MemberRecord):
    """What a host says about itself; the one with the highest `serial` counts.

    renewed: when it was signed; None if the host has ever been permanent, so that it never expires.
    """

    serial: int
    name: PeerName
    nickname: str
    addresses: tuple[str, ...]
    since: int
    has_left: bool
    is_ephemeral: bool
    renewed: int | None


@dataclass(frozen=True, slots=True)
class Admission(MemberRecord):
    """The signer has invited the host with this key."""

    key: str
    nickname: str
    time: int


@dataclass(frozen=True, slots=True)
class Revocation(MemberRecord):
    """A record that revokes host keys.

    names: the peers whose addresses to reclaim. known: all keys that the signer trusted at the time.

    horizon: the signer may have dropped admissions from before this time.
    """

    keys: frozenset[str]
    names: frozenset[PeerName]
    known: frozenset[str]
    horizon: int


@dataclass(frozen=True, slots=True)
class Generation(MemberRecord):
    """A secret, sealed to each member. covers: a digest of the revocations. check: a digest of the secret."""

    covers: str
    number: int
    check: str
    boxes: Mapping[str, str]


def sign_record(key: HostKey, kind: str, /, **fields: object) -> str:
    body = json.dumps({"kind": kind, **fields}, separators=(",", ":"))
    return f"{key.public} {key.sign(body.encode()).hex()} {body}"


def parse_record(text: str) -> MemberRecord:
    """Decode a record of any kind without checking its signature. Raises RemoteProtocolError."""
    with suppress(ValueError):
        if match := _RECORD.fullmatch(text):
            return _decode(text, match[1], Json.parse(match[3]))
    raise RemoteProtocolError("malformed member record")


def check_signature(record: MemberRecord) -> None:
    """Verify a record's signature. Raises RemoteProtocolError."""
    _, signature, body = record.text.split(" ", 2)
    if not is_signed_by(record.signer, body.encode(), bytes.fromhex(signature)):
        raise RemoteProtocolError("member record with an invalid signature")


def _decode(text: str, signer: str, body: Json) -> MemberRecord:
    match body["kind"].text():
        case "profile":
            addresses = body["addresses"].elements(first=MAX_ADDRESSES)
            renewed = body.get("renewed")
            return Profile(
                text,
                signer,
                serial=body["serial"].integer(),
                name=_read_name(body["name"]),
                nickname=body["nickname"].text()[:MAX_NICKNAME],
                addresses=tuple(str(ip_address(address.text())) for address in addresses),
                since=_read_time(body["since"]),
                has_left=body["left"].boolean(),
                is_ephemeral=body.get("ephemeral").is_true,
                renewed=None if renewed.is_null else _read_time(renewed),
            )
        case "admission":
            return Admission(
                text,
                signer,
                key=body["key"].text(pattern=_KEY),
                nickname=body["nickname"].text()[:MAX_NICKNAME],
                time=_read_time(body["time"]),
            )
        case "revocation":
            return Revocation(
                text,
                signer,
                keys=_read_keys(body["keys"]),
                names=frozenset(map(_read_name, body["names"].elements())),
                known=_read_keys(body["known"]),
                horizon=_read_time(body.get("horizon", 0)),
            )
        case "secret":
            return Generation(
                text,
                signer,
                covers=body["covers"].text(pattern=_KEY),
                number=body["number"].integer(),
                check=body["check"].text(pattern=_KEY),
                boxes={key: box.text(pattern=_BOX) for key, box in body["boxes"].table().items()},
            )
    return MemberRecord(text, signer)  # from a later version


def _read_time(time: Json) -> int:
    return time.integer(_TIMES)


def _read_name(name: Json) -> PeerName:
    return PeerName(name.integer(range(1 << 48)))


def _read_keys(keys: Json) -> frozenset[str]:
    return frozenset(key.text(pattern=_KEY) for key in keys.elements())
