"""The user's text in an override survives the placement around it."""

import random

import pytest
from ruamel.yaml import YAML

from tests.unit.cli.place.helpers import NEAR, cases
from weave_cli.cli.place.compose import ProjectError
from weave_cli.cli.place.sections import OWN_KEY, Sections, has_content, join, split

_OWN = "services:\n  web: {ports: ['80:80']}\n"
_PIECES = ("\ufeff", "\n", "\r\n", "---", "...", " ", "\t", "# é", "{", "a: 1", "name: x", "include: []", "|")


def place(own, nickname="near"):
    head, tail = 'name: "shop"\ninclude: [a.yaml]\n', "services: {db: {scale: 0}}\n"
    return join(Sections(own, "shop", NEAR), head=head, tail=tail, nickname=nickname)


def test_any_text_comes_back_with_at_most_a_final_line_break_added():
    generator = random.Random(158)
    for _ in range(2000):
        own = "".join(generator.choices(_PIECES, k=generator.randrange(8)))
        parts = split("file", text := place(own))
        assert parts == (own + "\n" * (own[-1:] not in ("", "\n")), "shop", NEAR)
        assert place(parts.own) == text
        assert split("file", own) == Sections(own)


@cases(
    "own",
    {
        "plain": _OWN,
        "CRLF": _OWN.replace("\n", "\r\n"),
        "document start": f"# mine\n---\n{_OWN}",
        "document end": f"{_OWN}...\n",
        "indented": "# mine\n\n  services:\n    web: {ports: ['80:80']}\n",
        "JSON": '{"services": {"web": {"ports": ["80:80"]}}}',
        "no final line break": _OWN.rstrip(),
    },
)
def test_the_users_settings_keep_their_meaning(own):
    yaml = YAML(typ="safe", pure=True)
    _, *documents, _ = yaml.load_all(place(own))
    assert all(documents)  # Compose rejects an empty one
    assert {key: value for each in documents for key, value in each.items() if key != OWN_KEY} == yaml.load(
        _OWN
    )


@pytest.mark.parametrize("nickname", ["", "a (b). Checksum: c", "two\nlines"])
def test_any_nickname_fits_into_the_comment(nickname):
    assert split("file", place(_OWN, nickname)) == (_OWN, "shop", NEAR)


def test_an_editor_may_change_line_breaks():
    own = _OWN.replace("\n", "\r\n")
    assert split("file", place(_OWN).replace("\n", "\r\n") + "\r\n") == (own, "shop", NEAR)


@cases(
    ("old", "new"),
    {
        "a value": ("scale: 0", "scale: 1"),
        "an addition at the end": ("0}}\n", "0}}\nvolumes: {}\n"),
        "the checksum": (" Checksum:", ""),
        "an addition to the head": ("[a.yaml]\n", "[a.yaml]\nvolumes: {}\n"),
        "another included file": ("[a.yaml]", "[a.yaml, b.yaml]"),
    },
)
def test_an_edited_placement_is_refused(old, new):
    with pytest.raises(ProjectError, match="has been edited"):
        split("file", place(_OWN).replace(old, new))


@pytest.mark.parametrize(
    ("text", "expected"), [("", False), ("# a\r\n\r\n  # b", False), ("\n a: 1", True), ("# a\rb: 1", True)]
)
def test_comments_are_no_content(text, expected):
    assert has_content(text) == expected
