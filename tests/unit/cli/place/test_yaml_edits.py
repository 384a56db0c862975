"""An edit changes only the entries that it names."""

import pytest

from weave_cli.cli.place.yaml_edits import Document

_ADD = {"a": {"new": "1"}}
_REMOVE = {"a": {"b": {"c": None}}}
_CASES = {
    "empty file": ("", _ADD, "a:\n  new: 1\n"),
    "only a comment": ("# hi", _ADD, "# hi\na:\n  new: 1"),
    "only a document marker": ("---\n", _ADD, "---\na:\n  new: 1\n"),
    "indentation": (
        "a:\n    x:   'y' # z\n\n# b\nb: 2",
        _ADD,
        "a:\n    x:   'y' # z\n    new: 1\n\n# b\nb: 2",
    ),
    "no final line break": ("b: 2", _ADD, "b: 2\na:\n  new: 1"),
    "byte-order mark": ("\ufeffb: é😀\n", _ADD, "\ufeffb: é😀\na:\n  new: 1\n"),
    "block scalar": ("a:\n  x: |\n    # y\n\nb: 2\n", _ADD, "a:\n  x: |\n    # y\n  new: 1\n\nb: 2\n"),
    "list": ("a:\n  x:\n  - y\n...\n", _ADD, "a:\n  x:\n  - y\n  new: 1\n...\n"),
    "null": ("a: # none\nb:\n", _ADD, "a: {new: 1} # none\nb:\n"),
    "flow": ("a: &m {x: y}\n", _ADD, "a: &m {new: 1, x: y}\n"),
    "empty flow": ("{}\n", _ADD, "{a: {new: 1}}\n"),
    "alias": ("b: &m {x: y}\na: *m\n", _ADD, "b: &m {x: y}\na: {<<: *m, new: 1}\n"),
    "alias at the end": ("b: &m y\na:\n  x: *m\n", _ADD, "b: &m y\na:\n  x: *m\n  new: 1\n"),
    "ambiguous key": ("a: 1\n", {"no": "1", "10": "2"}, 'a: 1\n"no": 1\n"10": 2\n'),
    "replacement": ("a: !reset [x] # y\n", {"a": "1"}, "a: 1 # y\n"),
    "comment in a replaced value": ("a:\n  - x # y\n  - z\n", {"a": "1"}, "# y\na: 1\n"),
    "removal": ("a:\n  b:\n    c: 0\n  x: y\n", _REMOVE, "a:\n  x: y\n"),
    "removal beside others": ("a:\n  b:\n    d: 1\n    c: 0\n", _REMOVE, "a:\n  b:\n    d: 1\n"),
    "removal with a comment": ("x: y\na: {b: {c: 0}} # z\n", _REMOVE, "x: y\n# z\n"),
    "removal in flow": ("a: {b: {c: 0}, x: y}\n", _REMOVE, "a: {x: y}\n"),
    "removal of nothing": ("a:\n  b: {}\n", _REMOVE, "a:\n  b: {}\n"),
    "removal after an addition": ("a:\n  x: y\nb: 2\n", {**_ADD, "b": None}, "a:\n  x: y\n  new: 1\n"),
    "exchange in flow": ("a: {b: 0}\n", {"a": {"b": None, "new": "1"}}, "a: {new: 1}\n"),
    "exchange": ("a:\n  b: 0\n", {"a": {"b": None, "new": "1"}, "z": "2"}, "a:\n  new: 1\nz: 2\n"),
}


@pytest.mark.parametrize(("before", "changes", "after"), _CASES.values(), ids=_CASES)
def test_other_bytes_stay(before, changes, after):
    assert Document(before).edit(changes) == after
    if "\n" in before:
        assert Document(before.replace("\n", "\r\n")).edit(changes) == after.replace("\n", "\r\n")


def test_mixed_line_endings_stay():
    assert Document("b: 2\r\na:\n  x: y\n").edit(_ADD) == "b: 2\r\na:\n  x: y\n  new: 1\r\n"


@pytest.mark.parametrize("text", ["a: [", "a: 1\n---\nb: 2\n"])
def test_an_error_names_the_line(text):
    with pytest.raises(ValueError, match="line"):
        Document(text)
