"""Every option of the original script is listed once in docs/reference/compat-reference.md, with its effect.

old-words.txt has the command lines that the script accepted. Each is run, and must be listed in the section
that describes what happens.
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
_PAGE: Final = Path(__file__).parents[2] / "docs" / "reference/compat-reference.md"
_SAME, _RENAMED, _INEFFECTIVE, _REFUSED = "Same effect", "Other name", "No effect", "Refused"
#: Lists options that are accepted silently, like those in the first section.
_DIFFERENT: Final = "Different effect"

Captured = pytest.CaptureFixture[str]


class PageEntry(NamedTuple):
    """An option listed on the page; `command` is set only for those with the same effect."""

    section: str
    command: str
    option: str


class CommandLine(NamedTuple):
    """A command line of the original script."""

    command: str
    arguments: tuple[str, ...]

    @property
    def option(self) -> str:
        """The option under test; empty if the command itself is."""
        return (
            self.arguments[0].partition("=")[0]
            if self.arguments and self.arguments[0].startswith("-")
            else ""
        )


def _read_table() -> Iterator[tuple[str, list[str]]]:
    for line in _TABLE.read_text().splitlines():
        if line and not line.startswith("#"):
            _versions, commands, *arguments = line.split()
            yield commands, [option for option in arguments if option != "-"]


_COMMAND_LINES: Final = [
    CommandLine(command, tuple(arguments))
    for commands, arguments in _read_table()
    if commands != "variable"
    for command in commands.split(",")
]


def _list_rows(section: str) -> Iterator[list[str]]:
    """Yield the rows of a section's table, without the header."""
    text = re.search(rf"^## {section}$(.*?)^#", _PAGE.read_text(), re.DOTALL | re.MULTILINE)
    assert text is not None, section
    for line in [line for line in text[1].splitlines() if line.startswith("|")][2:]:
        yield line.strip("| ").split(" | ")


def _list_page() -> Iterator[PageEntry]:
    different = ([commands, options] for commands, options, _ in _list_rows(_DIFFERENT))
    for commands, *options in (*_list_rows(_SAME), *different):
        for command in re.findall("`(.+?)`", commands):
            yield from (
                PageEntry(_SAME, command, option) for option in re.findall("`(.+?)`", "".join(options))
            )
            yield PageEntry(_SAME, command, "")
    for section in (_RENAMED, _INEFFECTIVE, _REFUSED):
        for arguments, *_ in _list_rows(section):
            yield from (PageEntry(section, "", option) for option in re.findall("`(.+?)`", arguments))


_ON_PAGE: Final = list(_list_page())


def _classify(typed: CommandLine, capsys: Captured) -> str:
    """Run a command line, and return the section that describes what happens."""
    command = weave.get_command(click.Context(weave), typed.command)
    assert isinstance(command, WeaveCommand)
    is_refused = False
    if command.hidden and command.needs is Needs.NOTHING:  # it only prints a message
        is_refused = root.run([typed.command, *typed.arguments]) != 0
    else:
        try:
            command.make_context(typed.command, list(typed.arguments))
        except (click.ClickException, WeaveError):
            return _REFUSED
    stderr = capsys.readouterr().err
    if "deprecated" in stderr:
        return _RENAMED
    return _REFUSED if is_refused else _INEFFECTIVE if stderr else _SAME


@pytest.mark.parametrize(
    "typed", _COMMAND_LINES, ids=lambda typed: " ".join((typed.command, *typed.arguments))
)
def test_old_command_lines_do_what_the_page_says(typed: CommandLine, capsys: Captured) -> None:
    section = _classify(typed, capsys)
    if section == _SAME:
        assert PageEntry(section, typed.command, typed.option) in _ON_PAGE
        return
    is_command = PageEntry(section, "", typed.command) in _ON_PAGE
    assert is_command or PageEntry(section, "", typed.option or typed.arguments[0]) in _ON_PAGE


def test_page_lists_every_option_once_and_no_others() -> None:
    options = Counter(entry for entry in _ON_PAGE if entry.option)
    assert [entry for entry, count in options.items() if count > 1] == []
    same = {PageEntry(_SAME, entry.command, entry.option) for entry in _COMMAND_LINES}
    others = {
        option for entry in _COMMAND_LINES for option in (entry.command, entry.option, *entry.arguments)
    }
    assert [
        entry for entry in options if entry not in same and (entry.command or entry.option not in others)
    ] == []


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
