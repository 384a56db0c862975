"""Tokens survive pasting, and damaged ones are told apart."""

from __future__ import annotations

import textwrap

import pytest

from tests.unit.net.tokens import TEXT, TOKEN
from weave_cli.base.error_codes import Code
from weave_cli.base.errors import UsageError
from weave_cli.net.host_keys import HostKey
from weave_cli.net.join_messages import open_response, seal_response
from weave_cli.net.join_token import PREFIX, parse_token

LINES = textwrap.wrap(TEXT, 40)


def code_of(text: str) -> Code:
    with pytest.raises(UsageError) as caught:
        parse_token(text)
    assert TEXT[10:20] not in caught.value.message and caught.value.hint is None
    return caught.value.code


@pytest.mark.parametrize(
    "pasted",
    [
        f"  {TEXT}==\n\n",
        f'"{TEXT.upper()}"',
        "\r\n   ".join(LINES),
        " \\\n".join(LINES),
        "\n> ".join(LINES),
        f"weave launch --join {TEXT}  # valid for one host, for one hour\n",
        *(TEXT.encode(name).decode("utf-8", "replace") for name in ("utf-8-sig", "utf-16", "utf-16-be")),
    ],
    ids=lambda _: "",
)
def test_a_pasted_token_is_read(pasted: str) -> None:
    assert parse_token(pasted) == TOKEN


def test_a_limit_after_the_token_is_not_lost() -> None:
    with pytest.raises(UsageError, match="followed by --only-networks"):
        parse_token(f"weave launch --join {TEXT} --only-networks edge\n")


def test_every_truncation_and_every_typo_is_detected() -> None:
    assert {code_of(TEXT[:end]) for end in range(len(PREFIX), len(TEXT))} == {Code.TOKEN_TRUNCATED}
    for index in range(len(PREFIX) + 2, len(TEXT)):
        for typo in {"a", "b", "1", "é"} - {TEXT[index]}:
            assert code_of(TEXT[:index] + typo + TEXT[index + 1 :]) is Code.BAD_TOKEN
    assert {code_of(text) for text in ("", "SWMTKN-1-abc", TEXT + "a")} == {Code.BAD_TOKEN}


def test_only_the_inviter_can_respond_and_only_to_this_request() -> None:
    inviter, thief, host = (HostKey(bytes([number]) * 32) for number in range(3))
    response = seal_response({"clock": 1}, b"request", inviter, host.public)
    assert open_response(response, b"request", inviter.public, host) == {"clock": 1}
    assert open_response(response, b"another", inviter.public, host) is None
    assert open_response(response, b"request", inviter.public, thief) is None
    forged = seal_response({"clock": 1}, b"request", thief, host.public)
    assert open_response(forged, b"request", inviter.public, host) is None
