"""Everything that the weave script took is listed once in docs/compat-reference.md, with its effect.

old-words.txt has what the script took. Each of its lines is tried, and must stand in the section of the page
that says what happens.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Final, NamedTuple

import click
import pytest

from weave_cli.base.errors import WeaveError
from weave_cli.cli import root
from weave_cli.cli.framework.command import WeaveCommand
from weave_cli.cli.framework.location import Needs
from weave_cli.cli.root import weave

_TABLE: Final = Path(__file__).with_name("old-words.txt")
_PAGE: Final = Path(__file__).parents[2] / "docs" / "compat-reference.md"
_SAME, _RENAMED, _INEFFECTIVE, _REFUSED = "Same effect", "Other name", "No effect", "Refused"
#: Lists options that are accepted silently, like those in the first section.
_DIFFERENT: Final = "Different effect"

Written = pytest.CaptureFixture[str]


class Listed(NamedTuple):
    """A word on the page; command: only for those with the same effect."""

    section: str
    command: str
    word: str


class Typed(NamedTuple):
    """A command line for the script."""

    command: str
    words: tuple[str, ...]

    @property
    def word(self) -> str:
        """The option that it is about; empty if it is about the command itself."""
        return self.words[0].partition("=")[0] if self.words and self.words[0].startswith("-") else ""


def _read_table() -> Iterator[tuple[str, list[str]]]:
    for line in _TABLE.read_text().splitlines():
        if line and not line.startswith("#"):
            _versions, commands, *words = line.split()
            yield commands, [word for word in words if word != "-"]


_TYPED: Final = [
    Typed(command, tuple(words))
    for commands, words in _read_table()
    if commands != "variable"
    for command in commands.split(",")
]


def _list_rows(section: str) -> Iterator[list[str]]:
    """The cells of the section's table, without its head."""
    text = re.search(rf"^## {section}$(.*?)^#", _PAGE.read_text(), re.DOTALL | re.MULTILINE)
    assert text is not None, section
    for line in [line for line in text[1].splitlines() if line.startswith("|")][2:]:
        yield line.strip("| ").split(" | ")


def _list_page() -> Iterator[Listed]:
    different = ([commands, options] for commands, options, _ in _list_rows(_DIFFERENT))
    for commands, *options in (*_list_rows(_SAME), *different):
        for command in re.findall("`(.+?)`", commands):
            yield from (Listed(_SAME, command, word) for word in re.findall("`(.+?)`", "".join(options)))
            yield Listed(_SAME, command, "")
    for section in (_RENAMED, _INEFFECTIVE, _REFUSED):
        for words, *_ in _list_rows(section):
            yield from (Listed(section, "", word) for word in re.findall("`(.+?)`", words))


_ON_PAGE: Final = list(_list_page())


def _try(typed: Typed, written: Written) -> str:
    """The section that describes what happens."""
    command = weave.get_command(click.Context(weave), typed.command)
    assert isinstance(command, WeaveCommand)
    is_refused = False
    if command.hidden and command.needs is Needs.NOTHING:  # it only says something
        is_refused = root.run([typed.command, *typed.words]) != 0
    else:
        try:
            command.make_context(typed.command, list(typed.words))
        except (click.ClickException, WeaveError):
            return _REFUSED
    said = written.readouterr().err
    if "deprecated" in said:
        return _RENAMED
    return _REFUSED if is_refused else _INEFFECTIVE if said else _SAME


@pytest.mark.parametrize("typed", _TYPED, ids=lambda typed: " ".join((typed.command, *typed.words)))
def test_old_command_lines_do_what_the_page_says(typed: Typed, capsys: Written) -> None:
    section = _try(typed, capsys)
    if section == _SAME:
        assert Listed(section, typed.command, typed.word) in _ON_PAGE
        return
    is_command = Listed(section, "", typed.command) in _ON_PAGE
    assert is_command or Listed(section, "", typed.word or typed.words[0]) in _ON_PAGE


def test_page_lists_every_word_once_and_no_others() -> None:
    options = Counter(one for one in _ON_PAGE if one.word)
    assert [one for one, count in options.items() if count > 1] == []
    same = {Listed(_SAME, one.command, one.word) for one in _TYPED}
    others = {word for one in _TYPED for word in (one.command, one.word, *one.words)}
    assert [one for one in options if one not in same and (one.command or one.word not in others)] == []


def test_page_lists_every_variable_once() -> None:
    known = [name for commands, names in _read_table() if commands == "variable" for name in names]
    assert sorted(known) == sorted(
        name for names, *_ in _list_rows("Variables") for name in re.findall("`(.+?)`", names)
    )


def test_options_that_differ_are_not_listed_with_the_same_effect() -> None:
    def find_options(cells: Iterable[str]) -> set[str]:
        return {option for cell in cells for option in re.findall(r"[` ](--?[A-Za-z][\w-]*)", cell)}

    differences = _PAGE.read_text().partition("# Deliberate differences")[2].splitlines()
    differing = find_options(line.split(" | ")[0] for line in differences if line.startswith("|"))
    same = find_options(row[-1] for row in _list_rows(_SAME))
    assert (differing & same) - find_options(row[1] for row in _list_rows(_DIFFERENT)) == set()
