from __future__ import annotations

import logging
import subprocess

import pytest
from hypothesis import given
from hypothesis import strategies as st

from weave_cli.base.escaping import escape_line, escape_terminal, is_plain_word, quote_word
from weave_cli.base.logs import _Formatter
from weave_cli.cli.framework.suggestions import _offer

BAD = ["a\x1b]0;title\x07", "a\nERRO: forged", "a\r", "a\u202egnp.exe", "a\x9b2J", "a\0", "a\x7f"]
USUAL = ["host-1.example.com", "Büro Süd", "ホスト", "хост_2", "web server 3", "", "a'b", "50%"]


@pytest.mark.parametrize("name", USUAL)
def test_ordinary_names_are_unchanged(name: str) -> None:
    assert escape_line(name) == escape_terminal(name) == name


@pytest.mark.parametrize("name", BAD)
def test_a_log_line_stays_one_line(name: str) -> None:
    record = logging.LogRecord("x", logging.INFO, "x", 1, "->[%s]: closed", (name,), None)
    assert _Formatter().format(record).isprintable()


def test_terminals_get_lines_tabs_and_colours_only() -> None:
    assert escape_terminal("a\tb\n\x1b[31mred\x1b[0m\n") == "a\tb\n\x1b[31mred\x1b[0m\n"
    assert escape_terminal("a\x1b[2J\rb") == "a\\x1b[2J\\rb"


@given(st.text(st.characters(exclude_characters="\0", exclude_categories=["Cs"]), min_size=1, max_size=20))
def test_any_quoted_text_is_one_shell_word(text: str) -> None:
    result = subprocess.run(["sh", "-c", f"printf %s {quote_word(text)}"], capture_output=True, check=True)
    assert result.stdout.decode() == text


def test_shells_are_offered_plain_words() -> None:
    plain = ["web", "Büro", "7a:00:00:00:00:01", "10.0.0.1/8"]
    words = ["a;b", "$(id)", "a b", "`id`", "-rf", "a'b", *plain, "~x", "a\nb"]
    offered = [item.value for item in _offer([(word, "a\nplain,b") for word in words], "")]
    assert offered == plain
    assert all(is_plain_word(word) for word in offered)
    assert _offer([("web", "a\nplain,b")], "")[0].help == "a\\nplain,b"
