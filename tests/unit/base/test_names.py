from __future__ import annotations

from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from tests.vectors.load import load
from weave_cli.base.errors import UsageError
from weave_cli.base.peer_names import format_peer_name, pack_peer_name, parse_peer_name, unpack_peer_name

#: Inputs that Weave Net accepts and we deliberately reject.
STRICTER = {" 00:00:00:00:00:01": "Go's scanner happens to skip leading whitespace"}


@pytest.mark.parametrize("vector", load("peer-names")["vectors"], ids=lambda vector: repr(vector["input"]))
def test_names_are_parsed_as_in_weave_net(vector: dict[str, Any]) -> None:
    text = vector["input"]
    if "error" in vector or text in STRICTER:
        with pytest.raises(UsageError, match=r"^invalid peer name: ") as caught:
            parse_peer_name(text)
        assert repr(text) in str(caught.value)
        assert caught.value.hint
    else:
        assert parse_peer_name(text) == vector["uint64"]
        assert format_peer_name(parse_peer_name(text)) == vector["name"]


@given(st.integers(0, (1 << 48) - 1))
def test_every_name_round_trips_through_text_and_bytes(name: int) -> None:
    assert parse_peer_name(format_peer_name(name)) == name
    assert unpack_peer_name(pack_peer_name(name)) == name


@given(st.text(alphabet="0123456789abcdefABCDEFg:. \n٣", max_size=20) | st.text(max_size=20))
def test_any_text_is_a_name_or_a_usage_error(text: str) -> None:
    try:
        name = parse_peer_name(text)
    except UsageError:
        return
    assert 0 <= name < 1 << 48
    assert set(text) <= set("0123456789abcdefABCDEF:")
