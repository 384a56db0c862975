from __future__ import annotations

import pytest

from weave_cli.base.durations import format_duration, looks_like_duration, parse_duration
from weave_cli.base.errors import UsageError


@pytest.mark.parametrize(
    ("text", "seconds"),
    [("30s", 30), ("2m", 120), ("1m30s", 90), ("500ms", 0.5), ("45", 45), ("0.5", 0.5), ("1h", 3600)],
)
def test_durations_are_parsed_to_seconds(text: str, seconds: float) -> None:
    assert parse_duration(text) == pytest.approx(seconds)


@pytest.mark.parametrize("text", ["", "s", "5x", "-1s", "1s2", "host2", "10.0.0.1", "٣s", "1 s"])
def test_invalid_duration_is_rejected_with_its_text(text: str) -> None:
    assert not looks_like_duration(text)
    with pytest.raises(UsageError, match="invalid duration") as caught:
        parse_duration(text)
    assert repr(text) in str(caught.value)


def test_short_format_has_no_trailing_zeros() -> None:
    assert [format_duration(2.0), format_duration(0.5)] == ["2s", "0.5s"]
