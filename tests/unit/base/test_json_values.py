"""The typed reader for JSON."""

from __future__ import annotations

import re

import pytest

from weave_cli.base.json_values import Json, JsonError, JsonSyntaxError

VALUES = (None, True, 7, 0.5, "text", ["item"], {"key": 1})


@pytest.mark.parametrize(
    ("read", "accepted"),
    [
        (Json.boolean, [True]),
        (Json.integer, [7]),
        (Json.number, [True, 7, 0.5]),
        (Json.text, ["text"]),
        (Json.texts, [["item"]]),
        (Json.elements, [["item"]]),
        (Json.table, [{"key": 1}]),
        (Json.fields, [{"key": 1}]),
        (lambda value: value["key"], [{"key": 1}]),
        (lambda value: value.get("other"), [{"key": 1}]),
        (lambda value: "item" in value, [{"key": 1}]),
    ],
)
def test_each_method_accepts_only_its_types(read, accepted):
    assert [value for value in VALUES if Json(value).read_or(read, None) is not None] == accepted


def test_values_are_read_by_key_and_unknown_keys_are_ignored():
    host = Json.parse(b'{"name": "a", "ports": {"dns": 53}, "pair": [1, ["x"]], "later": {}}')
    number, names = host["pair"].row(2)
    assert (host["name"].text(), number.integer(), names.texts()) == ("a", 1, ("x",))
    assert {name: port.integer() for name, port in host["ports"].table().items()} == {"dns": 53}
    assert ("name" in host, "other" in host) == (True, False)


def test_a_default_replaces_a_missing_field_but_not_null():
    row = Json({"null": None})
    assert row.get("missing", 5).integer() == 5
    assert row.get("missing").is_null
    assert row.get("null", 5).is_null
    assert not Json(0).is_null


def test_surplus_elements_can_be_ignored():
    assert [item.integer() for item in Json([1, 2, "x"]).elements(first=2)] == [1, 2]


def test_fields_that_are_not_strings_can_be_ignored():
    assert Json({"a": "x", "b": 1, "c": None}).text_fields() == {"a": "x"}


def test_only_true_is_true():
    assert [Json(value).is_true for value in (True, 1, "true", None)] == [True, False, False, False]


@pytest.mark.parametrize(
    ("read", "valid", "invalid", "message"),
    [
        (lambda value: value.integer(range(1, 1 << 64)), 1, 0, "x is out of range"),
        (lambda value: value.integer(range(1 << 64)), (1 << 64) - 1, 1 << 64, "x is out of range"),
        (lambda value: value.integer(range(0, 1)), 0, 1, "x is out of range"),
        (lambda value: value.text(max_length=2), "ab", "abc", "x must be text of at most 2 characters"),
        (lambda value: value.text(pattern=re.compile("a+")), "aa", "aa\n", "x has the wrong format"),
        (lambda value: value.elements(max_items=1), [1], [1, 2], "x has more than 1 items"),
        (lambda value: value.table(max_items=0), {}, {"a": 1}, "x has more than 0 items"),
        (lambda value: value.row(2), [1, 2], [1], "x has fewer than 2 items"),
        (lambda value: value.row(2), [1, 2], [1, 2, 3], "x has more than 2 items"),
        (lambda value: value["y"], {"y": None}, {}, "y is missing"),
        (lambda value: value["y"], {"y": None}, ["y"], "expected a JSON object"),
        (lambda value: value.table()["secret"].text(), {"secret": ""}, {"secret": 1}, "x has the wrong type"),
        (Json.texts, [], ["a", 1], "x has the wrong type"),
    ],
)
def test_errors_name_the_key_but_not_the_value(read, valid, invalid, message):
    read(Json({"x": valid})["x"])
    with pytest.raises(JsonError) as caught:
        read(Json({"x": invalid})["x"])
    assert str(caught.value) == message


@pytest.mark.parametrize(
    "data", [b"", b"{", b'"\xff"', b"[" * 500_000, b"1" * 5000], ids=["empty", "cut", "bytes", "deep", "long"]
)
def test_whatever_cannot_be_decoded_is_a_syntax_error(data):
    with pytest.raises(JsonSyntaxError):
        Json.parse(data)


@pytest.mark.parametrize("text", ["0.5", "NaN", "-Infinity"])
def test_the_caller_can_refuse_floats(text):
    assert isinstance(Json.parse(text).number(), float)
    with pytest.raises(JsonSyntaxError):
        Json.parse(text, read_float=int)


def test_read_or_hides_no_other_error():
    with pytest.raises(ValueError, match="invalid literal"):
        Json("x").read_or(lambda value: int(value.text()), 0)


def test_a_message_can_quote_the_value():
    assert f"{Json({'a': [1, 2]})!r:.8}" == "{'a': [1"
