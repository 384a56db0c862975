"""Counts in messages."""

import pytest

from weave_cli.base.plurals import abbreviate, format_count


@pytest.mark.parametrize(
    ("count", "noun", "text"),
    [(0, "host", "0 hosts"), (1, "address", "1 address"), (2, "address", "2 addresses")],
)
def test_a_noun_agrees_with_its_count(count, noun, text):
    assert format_count(count, noun) == text


@pytest.mark.parametrize(("items", "text"), [([], ""), ([1, 2], "1, 2"), ([1, 2, 3], "1, 2 and 1 more")])
def test_only_a_list_beyond_the_limit_is_abbreviated(items, text):
    assert abbreviate(items, 2) == text
