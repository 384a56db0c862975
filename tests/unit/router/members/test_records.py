"""Which member records are accepted."""

import pytest

from weave_cli.base.errors import RemoteProtocolError
from weave_cli.net.host_keys import HostKey
from weave_cli.router.members.records import (
    MAX_ADDRESSES,
    MAX_NICKNAME,
    MemberRecord,
    parse_record,
    sign_record,
)

_KEY = HostKey(bytes(32))
_DIGEST = "ab" * 32
_VALID = {
    "profile": {"serial": 0, "name": 1, "nickname": "", "addresses": [], "since": 0, "left": False},
    "admission": {"key": _DIGEST, "nickname": "", "time": 0},
    "revocation": {"keys": [], "names": [], "known": []},
    "secret": {"covers": _DIGEST, "number": 0, "check": _DIGEST, "boxes": {}},
}


def parse(kind, **fields):
    return parse_record(sign_record(_KEY, kind, **{**_VALID.get(kind, {}), **fields}))


@pytest.mark.parametrize(
    ("kind", "field", "valid", "invalid"),
    [
        ("profile", "name", (1 << 48) - 1, 1 << 48),
        ("profile", "name", 0, -1),
        ("profile", "since", 1, "1"),
        ("profile", "renewed", (1 << 36) - 1, 1 << 36),
        ("profile", "addresses", ["192.0.2.1"], ["host"]),
        ("profile", "left", True, None),
        ("admission", "key", _DIGEST, _DIGEST[1:]),
        ("admission", "time", 0, -1),
        ("revocation", "keys", [_DIGEST], [1]),
        ("revocation", "horizon", 1, 1.5),
        ("secret", "boxes", {_DIGEST: "00"}, {_DIGEST: "0"}),
        ("secret", "number", 1, None),
    ],
)
def test_a_record_with_an_invalid_field_is_refused(kind, field, valid, invalid):
    assert parse(kind, **{field: valid}).signer == _KEY.public
    with pytest.raises(RemoteProtocolError):
        parse(kind, **{field: invalid})


def test_text_that_is_no_record_is_refused():
    with pytest.raises(RemoteProtocolError):
        parse_record("{}")


def test_a_kind_from_a_later_release_is_not_an_error():
    assert type(parse("later")) is MemberRecord


def test_long_values_are_cut():
    profile = parse("profile", nickname="n" * 1000, addresses=["192.0.2.1"] * 10)
    assert (len(profile.nickname), len(profile.addresses)) == (MAX_NICKNAME, MAX_ADDRESSES)


def test_a_revocation_without_a_horizon_voids_no_admission():
    assert parse("revocation").horizon == 0
